import { Gate } from './gate.js';
import { now } from './time.js';

/** How long the function of an update keeps the turn. It may be waiting for another update of the key. */
const longestChange = 1000;

/**
 * @typedef {object} Turn
 * @property {<T>(change: () => T) => Promise<Awaited<T>>} run Calls the update's function, and ends the turn if that takes long.
 * @property {() => void} end
 */

/** Lets a client's updates of a key make their attempts one at a time. Of concurrent attempts, all but one would conflict. */
export class Turns {
  /** Only keys in use have an entry. @type {Map<string, {gate: Gate, users: number}>} */
  #lines = new Map();

  /** Waits for the turn at all keys. Taking them in order prevents a deadlock. @type {(keys: readonly string[], deadline: number, signal?: AbortSignal) => Promise<Turn>} */
  async take(keys, deadline, signal) {
    /** @type {(() => void)[]} */
    const held = [];
    const end = () => held.splice(0).forEach((leave) => leave());
    try {
      for (const key of keys.toSorted()) held.push(await this.#enter(key, deadline, signal));
    } catch (error) {
      end();
      throw error;
    }
    return {
      end,
      /** @type {Turn['run']} */
      async run(change) {
        const timer = setTimeout(end, Math.max(Math.min(longestChange, (deadline - now()) / 4), 0));
        try {
          return await change();
        } finally {
          clearTimeout(timer);
        }
      },
    };
  }

  /** @type {(key: string, deadline: number, signal?: AbortSignal) => Promise<() => void>} */
  async #enter(key, deadline, signal) {
    const line = this.#lines.get(key) ?? { gate: new Gate(1), users: 0 };
    const forget = () => {
      if (--line.users === 0) this.#lines.delete(key);
    };
    this.#lines.set(key, line);
    line.users++;
    await line.gate.enter(deadline - now(), signal)?.catch((error) => {
      forget();
      throw error;
    });
    return () => {
      line.gate.leave();
      forget();
    };
  }
}
