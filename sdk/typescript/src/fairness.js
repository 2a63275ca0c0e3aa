// Gives the clients that contend for a key equal chances, much as the Go client does. A round is the duration
// of one attempt.
import { now } from './time.js';

const longestPause = 1000;
const maxPauseRounds = 4;
const yieldRounds = 2;
const yieldTries = 3;
const maxStreak = 32;
const maxKeys = 64;

/**
 * Returns the longest pause after a conflict. The first ones are short, because other transactions may be waiting for
 * this one's turn. It stops growing early, or new transactions would beat those that have waited longest.
 * @type {(round: number, conflicts: number) => number}
 */
export const conflictPause = (round, conflicts) =>
  Math.min(round * Math.min(2 ** conflicts / 8, maxPauseRounds), longestPause);

/**
 * Makes the winner pause before its next read of a key. It learns of its commit first, so it would start first and win
 * again. Once it has seen another client's commit, it yields after each of its own, until nobody has used `yieldTries`
 * yields in a row. A client that always wins sees no other commit, so it also yields after every `maxStreak` commits.
 */
export class Yields {
  /** The keys that were committed last. @type {Map<string, {revision: number, streak: number, yields: number, until: number}>} */
  #keys = new Map();

  /** Returns how long to wait before reading the keys. @param {readonly string[]} keys */
  before(keys) {
    return Math.max(...keys.map((key) => this.#keys.get(key)?.until ?? 0)) - now();
  }

  /**
   * Records a commit that has replaced the revision `read` of a key.
   * @type {(key: string, read: number, revision: number, round: number, conflicted: boolean) => void}
   */
  committed(key, read, revision, round, conflicted) {
    const last = this.#keys.get(key) ?? { revision: 0, streak: 0, yields: 0, until: 0 };
    if (read > last.revision && (conflicted || last.until > 0)) last.yields = yieldTries;
    if (++last.streak === maxStreak || last.yields > 0) {
      last.streak = 0;
      last.yields = Math.max(last.yields - 1, 0);
      last.until = now() + Math.min(yieldRounds * round, longestPause);
    }
    last.revision = revision;
    this.#keys.delete(key);
    this.#keys.set(key, last);
    if (this.#keys.size > maxKeys) this.#keys.delete(this.#keys.keys().next().value ?? '');
  }
}
