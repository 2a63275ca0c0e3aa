/** @typedef {PromiseWithResolvers<boolean> & {write: () => Promise<boolean>, rank: number | undefined}} Call */
import { AsyncResource } from 'node:async_hooks';
import { hasCode } from './errors.js';

/**
 * Runs one write of a key at a time, because concurrent requests can overtake each other.
 *
 * A page can make a hundred requests at once, which would time out if each waited for a round trip of all the others.
 * So a write that has a rank replaces the waiting ones before it, if their ranks are no higher, and they share its
 * result. They get their own turns if it is refused, or resolves to false.
 */
export class WriteOrder {
  /** Has only keys that are being written. @type {Map<string, {calls: Call[], ended: Promise<void>}>} */
  #queues = new Map();

  /** Resolves when the key's writes so far have ended, and is undefined if there are none. @param {string} key */
  pending(key) {
    return this.#queues.get(key)?.ended;
  }

  allPending() {
    return Promise.all(this.#queues.values().map(({ ended }) => ended));
  }

  /** @type {(key: string, write: () => Promise<boolean>, rank?: number) => Promise<boolean>} */
  add(key, write, rank) {
    const { calls = [], ended } = this.#queues.get(key) ?? {};
    /** @type {Call} */
    const call = { ...Promise.withResolvers(), write: ended ? AsyncResource.bind(write) : write, rank };
    calls.push(call);
    this.#queues.set(key, { calls, ended: Promise.allSettled([ended, call.promise]).then(() => {}) });
    if (!ended) void this.#drain(key, calls);
    return call.promise;
  }

  /** @type {(key: string, calls: Call[]) => Promise<void>} */
  async #drain(key, calls) {
    while (calls.length > 0) {
      const next = nextIndex(calls);
      const result = /** @type {Call} */ (calls[next]).write();
      // No earlier write may follow one that may have been applied, and none has time left after a timeout.
      const replaces = await result.catch((error) => error?.outcome === 'unknown' || hasCode(error, 'unavailable'));
      for (const call of replaces ? calls.splice(0, next + 1) : calls.splice(next, 1)) call.resolve(result);
    }
    this.#queues.delete(key);
  }
}

/** Finds the last call that can replace all before it. @param {Call[]} calls */
function nextIndex(calls) {
  let next = 0;
  let highest = -Infinity;
  for (const [index, { rank }] of calls.entries()) {
    if (rank === undefined) break;
    if (rank >= highest) [next, highest] = [index, rank];
  }
  return next;
}
