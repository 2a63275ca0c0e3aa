import { hasCode } from './errors.js';
import { Yields } from './fairness.js';
import { Gate } from './gate.js';
import { now } from './time.js';

/** How long the function of an update keeps the turn. It may be waiting for another update of the key. */
const longestChange = 1000;

/**
 * @typedef {object} Turn
 * @property {<T>(change: () => T) => Promise<Awaited<T>>} run Calls the update's function, and passes the turn on if
 *   that takes long.
 * @property {boolean} writes The attempt sets this before it sends a write.
 * @property {() => boolean} granted Reports whether it still has the turn at all its keys.
 * @property {() => void} end
 */

/**
 * Lets a client's updates of a key make their attempts one at a time, because all but one of concurrent attempts would
 * conflict. A query or a listing has a turn too, under a name that starts with a null character.
 * Turns only save work: an update is correct without one, because its write is conditional.
 *
 * If a turn ends without a write, as for a product that is sold out, the waiting updates probably write nothing either,
 * so they go on without a turn. An update waits for one more such turn for each conflict that it has had.
 */
export class Turns {
  /**
   * Only keys in use have an entry.
   * @type {Map<string, {gate: Gate, users: number, read?: string}>}
   */
  #lines = new Map();
  /** Turns are among one client's updates, and yields among clients. */
  yields = new Yields();

  /** Returns the `read` with which the turn at a key was last taken. @param {string} key */
  readOf(key) {
    return this.#lines.get(key)?.read;
  }

  /**
   * Waits for the turn at all keys. Taking them in order prevents a deadlock.
   * @type {(keys: readonly string[], conflicts: number, deadline: number, signal?: AbortSignal, read?: string) => Promise<Turn>}
   */
  async take(keys, conflicts, deadline, signal, read) {
    /** @type {(() => void)[]} */
    const held = [];
    const release = () => held.splice(0).forEach((leave) => leave());
    try {
      for (const key of keys.toSorted()) {
        const leave = await this.#enter(key, conflicts, deadline, signal);
        if (!leave) break;
        held.push(leave);
        Object.assign(this.#lines.get(key) ?? {}, { read });
      }
    } catch (error) {
      release();
      throw error;
    }
    const heldKeys = keys.toSorted().slice(0, held.length);
    /** @type {Turn} */
    const turn = {
      writes: false,
      granted: () => held.length === keys.length,
      end: () => {
        if (!turn.writes) for (const key of heldKeys.splice(0)) this.#lines.get(key)?.gate.excuse();
        release();
      },
      /** @type {Turn['run']} */
      async run(change) {
        const timer = setTimeout(release, Math.max(Math.min(longestChange, (deadline - now()) / 4), 0));
        try {
          return await change();
        } finally {
          clearTimeout(timer);
        }
      },
    };
    return turn;
  }

  /**
   * Returns the function that ends the turn at a key, or undefined if the update is to go on without that turn.
   * @type {(key: string, conflicts: number, deadline: number, signal?: AbortSignal) => Promise<(() => void) | void>}
   */
  async #enter(key, conflicts, deadline, signal) {
    const line = this.#lines.get(key) ?? { gate: new Gate(1), users: 0 };
    const forget = () => {
      if (--line.users === 0) this.#lines.delete(key);
    };
    this.#lines.set(key, line);
    line.users++;
    try {
      if ((await line.gate.enter(deadline - now(), signal, conflicts)) === 'excused') return forget();
    } catch (error) {
      forget();
      if (hasCode(error, 'unavailable')) return; // the wait has run out
      throw error;
    }
    return () => {
      line.gate.leave();
      forget();
    };
  }
}
