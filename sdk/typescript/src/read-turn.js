/** @import { Turn, Turns } from './turns.js' */
import { now } from './time.js';

/** Tells the name of a key's turn from that of a query or a listing. @param {string} name */
export const isKey = (name) => !name.startsWith('\0');

/**
 * The turn that a transaction takes at a key, a query or a listing, just before its function reads that. It waits for
 * the turn of the read that has caused its last conflict. Without a conflict, it waits only if the holder of a turn has
 * made exactly the same read: racing that holder would double the work, but a read that is only similar, such as that of
 * the same room at another time, may never conflict.
 */
export class ReadTurn {
  /** The name of the read whose turn it wants or holds. @type {string | undefined} */
  name;
  /** The time that it has spent waiting. */
  waited = 0;
  #conflicts = 0;
  #taking = false;
  /** @type {Turn | undefined} */
  #turn;
  #release = () => {};

  /**
   * @param {Turns} turns
   * @param {boolean} holdsKeys Set for an update, which takes the turn of a conflicting key together with those of its
   *   own keys. If it waited here, two updates could wait for each other.
   * @param {number} deadline
   * @param {AbortSignal} [signal]
   */
  constructor(turns, holdsKeys, deadline, signal) {
    this.turns = turns;
    this.holdsKeys = holdsKeys;
    this.deadline = deadline;
    this.signal = signal;
  }

  /** Reports whether the transaction must `take` a turn before a read. @type {(name: string, read: string) => boolean} */
  isDue(name, read) {
    if (this.#taking || (this.holdsKeys && isKey(name))) return false;
    return this.name === undefined ? this.turns.readOf(name) === read : this.name === name;
  }

  /** @type {(name: string, read: string) => Promise<void>} */
  async take(name, read) {
    const began = now();
    [this.name, this.#taking] = [name, true];
    this.#turn = await this.turns.take([name], this.#conflicts, this.deadline, this.signal, read);
    this.waited += now() - began;
    void this.#turn.run(() => new Promise((resolve) => (this.#release = () => resolve(undefined))));
  }

  /** Prepares the next attempt, which keeps the turn if that still fits. @param {string[]} changed */
  conflicted(changed) {
    const moves = changed.length > 0 && !changed.some((name) => name === this.name);
    this.#conflicts++;
    if (moves || !this.#turn?.granted()) this.end(true);
    if (moves) this.name = changed[0];
  }

  /** @param {boolean} wrote Whether the transaction wrote to what it had read in this turn. */
  end(wrote) {
    if (this.#turn) this.#turn.writes = wrote;
    this.#turn?.end();
    this.#release();
    [this.#turn, this.#taking] = [undefined, false];
  }
}
