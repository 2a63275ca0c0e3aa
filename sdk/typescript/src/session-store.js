/** @import { ServerResponse } from 'node:http' */
/** @import { Trivet } from './client.js' */
/** @import { Compare, Item, Op } from './types.js' */
/** @typedef {{cookie?: {originalMaxAge?: number | null, expires?: Date | string | null}}} Data */
/** @typedef {(error?: unknown) => void} Callback */
import { EventEmitter } from 'node:events';
import { setImmediate } from 'node:timers/promises';
import { describe } from './errors.js';
import { baseStore } from './express-session.cjs';
import { warnOfUnknown, withoutNulls } from './options.js';
import { checkStore, digest, storeKey } from './store-key.js';

/** A page view extends a session only if that moves its end by more than this share of its lifetime. */
const slack = 1 / 20;
/** The cluster's limit. */
const longestTtl = 3650 * 86_400_000;
const deletesAtOnce = 100;

/**
 * A store for express-session. A session ends with its cookie or its logout, and a request that is still running cannot bring it back.
 * @template [S=Record<string, unknown>] the fields of a session
 */
export class SessionStore extends EventEmitter {
  #trivet;
  #prefix;
  #ttl;
  #owner;
  #base = baseStore();
  /** The sessions that were loaded or saved, and when each ends. @type {WeakMap<object, {id: string, end: number}>} */
  #stored = new WeakMap();
  /** The reads of this turn of the event loop, which are not yet sent. @type {{keys: string[], items: Promise<(Item | undefined)[]>} | undefined} */
  #batch;

  /**
   * @param {Trivet} trivet
   * @param {object} [options]
   * @param {string} [options.prefix] The default is `sessions/`.
   * @param {number} [options.ttl] The idle time that ends a session whose cookie has no `maxAge`. The default is a day.
   * @param {(session: S) => unknown} [options.owner] Returns the ID of a session's user, if any, for `destroyAllOf`.
   */
  constructor(trivet, options = {}) {
    super();
    warnOfUnknown('SessionStore', options, 'prefix', 'ttl', 'owner');
    const { prefix = 'sessions/', ttl = 86_400_000, owner } = withoutNulls(options);
    checkStore(trivet, prefix);
    if (!(typeof ttl === 'number' && ttl >= 1000))
      throw new RangeError('the TTL must be a number of milliseconds, and at least 1000');
    if (owner !== undefined && typeof owner !== 'function') throw new TypeError('owner must be a function');
    this.#trivet = trivet;
    this.#prefix = prefix;
    this.#ttl = ttl;
    this.#owner = owner;
  }

  /** @type {<D>(id: string, callback: (error: unknown, data?: D) => void) => void} */
  get(id, callback) {
    respond(this.#read(id), /** @type {Callback} */ (callback));
  }

  /** Does nothing if the session has ended since it was loaded. @type {(id: string, data: Data, callback?: Callback) => void} */
  set(id, data, callback) {
    respond(this.#write(id, data), callback);
  }

  /** @type {(id: string, data: Data, callback?: Callback) => void} */
  touch(id, data, callback) {
    respond(this.#extend(id, data), callback);
  }

  /** @type {(id: string, callback?: Callback) => void} */
  destroy(id, callback) {
    respond(
      this.#trivet.delete(storeKey(this.#prefix, id)).then(() => {}),
      callback,
    );
  }

  /**
   * Ends all sessions of a user. The first call creates an index, which is named for the prefix, such as `sessions`.
   * @param {unknown} owner what the option `owner` returns for those sessions
   * @returns {Promise<void>}
   */
  async destroyAllOf(owner) {
    const equal = ownerOf(owner);
    const index = this.#prefix.replace(/\/$/, '').replace(/^\.|[^\w.-]/g, '-');
    if (!this.#owner) throw new TypeError('destroyAllOf needs a store with the option owner');
    if (equal === undefined) throw new TypeError(`the owner is ${owner}`);
    await this.#trivet.createIndex(index, { prefix: this.#prefix, fields: [{ field: '/owner', type: 'text' }] });
    for (let after, more = true; more;) {
      /** @type {import('./types.js').Page} */
      const { items, next } = await this.#trivet.queryPage(index, { equal: [equal], limit: deletesAtOnce, after });
      if (items.length > 0) await this.#trivet.txn({ then: items.map(({ key }) => ({ op: 'delete', key })) });
      [after, more] = [next, Boolean(next)];
    }
  }

  /** @type {<D>(request: object, data: object) => D} */
  createSession(request, data) {
    const session = this.#base.createSession.call(this, request, data);
    const stored = this.#stored.get(data);
    if (stored) this.#stored.set(Object(session), stored);
    return /** @type {never} */ (session);
  }

  /** @type {<D>(id: string, callback: (error: unknown, session?: D) => void) => void} */
  load(id, callback) {
    this.#base.load.call(this, id, callback);
  }

  /** @type {(request: object, callback: Callback) => void} */
  regenerate(request, callback) {
    this.#base.regenerate.call(this, request, callback);
  }

  /** Requests that arrive together share one call, which costs more than the rest of a simple page. @param {string} key */
  async #fetch(key) {
    const { keys, items } = (this.#batch ??= this.#newBatch());
    const position = keys.push(key) - 1;
    return (await items)[position];
  }

  #newBatch() {
    /** @type {string[]} */
    const keys = [];
    const items = setImmediate().then(async () => {
      this.#batch = undefined;
      return keys.length === 1 ? [await this.#trivet.get(String(keys[0]))] : this.#trivet.getMany(keys);
    });
    return { keys, items };
  }

  /** @param {string} id */
  async #read(id) {
    const item = await this.#fetch(storeKey(this.#prefix, id));
    if (!item) return undefined;
    // An application that had a store of its own may have written the session as the document.
    const stored = Object(item.value);
    const data = typeof stored.data === 'string' && !stored.cookie ? JSON.parse(stored.data) : stored;
    if (!data.cookie) return undefined;
    this.#stored.set(data, { id, end: Date.now() + (item.remaining ?? Infinity) });
    return data;
  }

  /** @type {(id: string, data: Data) => Promise<void>} */
  async #write(id, data) {
    const key = storeKey(this.#prefix, id);
    const ttl = this.#lifetime(data);
    // The session is text, because a document refuses or changes some of what JSON.stringify accepts.
    const json = { owner: ownerOf(this.#owner?.(/** @type {S} */ (data))), data: JSON.stringify(data) };
    /** @type {Compare[]} */
    const unlessEnded = this.#stored.get(data)?.id === id ? [{ key, target: 'version', op: '>', number: 0 }] : [];
    /** @type {Op} */
    const write = ttl > 0 ? { op: 'put', key, json, ttl } : { op: 'delete', key };
    await this.#trivet.txn({ if: unlessEnded, then: [write] });
    this.#stored.set(data, { id, end: Date.now() + ttl });
  }

  /** @type {(id: string, data: Data) => Promise<void>} */
  async #extend(id, data) {
    const key = storeKey(this.#prefix, id);
    const ttl = this.#lifetime(data);
    const stored = this.#stored.get(data);
    if (ttl <= 0) return void (await this.#trivet.delete(key));
    const gain = stored?.id === id ? Date.now() + ttl - stored.end : Infinity;
    if (Math.abs(gain) <= ttl * slack) return;
    await Promise.resolve(); // express-session sends the headers right after this call
    if (gain < 0 || !keepsOldCookie(id, data)) await this.#trivet.touch(key, { ttl });
  }

  /** A loaded session's `expires` is that of its last save, so it can be past although the cookie was renewed. @param {Data} data */
  #lifetime({ cookie }) {
    const left =
      cookie?.originalMaxAge ?? (cookie?.expires ? Number(new Date(cookie.expires)) - Date.now() : undefined);
    return Math.min(typeof left === 'number' && !Number.isNaN(left) ? left : this.#ttl, longestTtl);
  }
}

/** Reports whether a response leaves the browser's cookie to expire as before, as it does without the option `rolling`. @type {(id: string, data: Data) => boolean} */
function keepsOldCookie(id, data) {
  const response = /** @type {{req?: {res?: ServerResponse}}} */ (data).req?.res;
  return (
    Boolean(data.cookie?.expires && response?.headersSent) &&
    !String(response?.getHeader('set-cookie')).includes(encodeURIComponent(id))
  );
}

/** Returns a hash, which fits the index whatever the ID is. The number 7 and the string "7" are the same owner. @param {unknown} id */
function ownerOf(id) {
  if (id === undefined || id === null) return undefined;
  if (/^\[object \w+\]$/.test(String(id)) && typeof id === 'object')
    throw new TypeError("the owner of a session must be a user's ID, not an object or a promise");
  return digest(String(id));
}

/**
 * Calls back outside the promise, so that an exception in the callback is not taken for a failure of the store.
 * `req.session.destroy()` may have no callback.
 * @type {(result: Promise<unknown>, callback?: Callback) => void}
 */
function respond(
  result,
  callback = (/** @type {unknown} */ error) =>
    error && process.emitWarning(`a session was not written: ${describe(error)}`, 'TrivetWarning'),
) {
  result.then(
    (value) => process.nextTick(callback, null, value),
    (error) => process.nextTick(callback, error),
  );
}
