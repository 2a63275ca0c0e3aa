/** @import { Trivet } from './client.js' */
/** @typedef {{totalHits: number, resetTime: Date}} Hits */
import { hasCode } from './errors.js';
import { warnOfUnknown, withoutNulls } from './options.js';
import { checkStore, storeKey } from './store-key.js';

/** A store for express-rate-limit. A key's window starts with its first request, and all instances count in it. */
export class RateLimitStore {
  #trivet;
  #window = 60_000;

  /**
   * @param {Trivet} trivet
   * @param {{prefix?: string}} [options] Each limiter needs its own prefix. The default is `rate/`.
   */
  constructor(trivet, options = {}) {
    warnOfUnknown('RateLimitStore', options, 'prefix');
    const { prefix = 'rate/' } = withoutNulls(options);
    checkStore(trivet, prefix);
    this.#trivet = trivet;
    /** @readonly */
    this.prefix = prefix;
  }

  /** @param {{windowMs: number}} options */
  init({ windowMs }) {
    this.#window = Number(windowMs);
  }

  /** @type {(name: string) => Promise<Hits | undefined>} */
  async get(name) {
    const item = await this.#trivet.get(storeKey(this.prefix, name));
    return item?.remaining === undefined ? undefined : this.#hits(item.value, item.remaining);
  }

  /** @type {(name: string) => Promise<Hits>} */
  async increment(name) {
    const key = storeKey(this.prefix, name);
    // A counter without a TTL, as after a reset by a put, starts a window like a missing one.
    const {
      succeeded: first,
      results: [sum],
    } = await this.#trivet.txn({
      if: [{ key, target: 'lease', op: '==', number: 0 }],
      then: [{ op: 'put', key, json: 1, ttl: this.#window }],
      else: [{ op: 'add', key, delta: 1, ttl: this.#window }],
    });
    return this.#hits(first ? 1 : sum?.value, sum?.remaining_ms ?? this.#window);
  }

  /** Does nothing once the window has ended. @type {(name: string) => Promise<void>} */
  async decrement(name) {
    await this.#trivet.add(storeKey(this.prefix, name), -1, { min: 0 }).catch((error) => {
      if (!hasCode(error, 'out_of_bounds')) throw error;
    });
  }

  /** @type {(name: string) => Promise<void>} */
  async resetKey(name) {
    await this.#trivet.delete(storeKey(this.prefix, name));
  }

  /** @type {(count: unknown, remaining: number) => Hits} */
  #hits(count, remaining) {
    return { totalHits: Number(count), resetTime: new Date(Date.now() + remaining) };
  }
}
