/** @import { ServerResponse } from 'node:http' */
/** @import { Trivet } from './client.js' */
/** @import { Turn } from './session-keys.js' */
/** @import { Duration } from './types.js' */
/** @typedef {{originalMaxAge?: number | null | undefined, expires?: Date | string | null | undefined}} Cookie */
/** @typedef {{cookie?: Cookie | undefined}} Data */
/** @typedef {(error?: unknown) => void} Callback */
/**
 * A promise of the result. Its type is open, so that a subclass can override a method with one that only calls back.
 * @typedef {any} Result
 */
import { EventEmitter } from 'node:events';
import { milliseconds } from './duration.js';
import { baseStore } from './express-session.cjs';
import { refuseUnknown, withoutNulls } from './options.js';
import { SessionKeys } from './session-keys.js';
import { checkStore, storeKey } from './store-key.js';
import { warnOnFailure } from './unawaited.js';

const dayMs = 86_400_000;
/** The cluster's limit. */
const maxTtlMs = 3650 * dayMs;
/** A page view extends a session only if that moves its end by more than this share of its lifetime. */
const slack = 1 / 20;
/** A save replaces the saves and renewals that wait before it, and a renewal replaces only renewals. */
const ranks = { renewal: 1, save: 2 };

/**
 * A store for express-session. A session ends with its cookie or its logout, and a request that is still running
 * cannot bring it back. A method that is called without its callback returns a promise.
 * @template [S=Record<string, any>] the fields of a session
 */
export class SessionStore extends EventEmitter {
  #keys;
  #prefix;
  #ttl;
  #owner;
  #base = baseStore();
  /**
   * The sessions that were loaded or saved, and when each ends.
   * @type {WeakMap<object, {id: string, end: number}>}
   */
  #stored = new WeakMap();

  /**
   * @param {Trivet} trivet
   * @param {object} [options]
   * @param {string} [options.prefix] The default is `sessions/`.
   * @param {Duration} [options.ttl] The idle time that ends a session whose cookie has no `maxAge`. The default is a day.
   * @param {(session: S) => unknown} [options.owner] Returns the ID of a session's user, if any, for `destroyAllOf`.
   */
  constructor(trivet, options = {}) {
    super();
    refuseUnknown('the options', options, 'prefix', 'ttl', 'owner');
    const { prefix = 'sessions/', owner } = withoutNulls(options);
    const ttl = milliseconds('ttl', options.ttl) ?? dayMs;
    checkStore(trivet, prefix, 'sessions/shop/');
    if (!(ttl >= 1000)) throw new RangeError(`ttl must be at least a second, not ${ttl} ms`);
    if (owner !== undefined && typeof owner !== 'function') throw new TypeError('owner must be a function');
    this.#keys = new SessionKeys(trivet, prefix);
    this.#prefix = prefix;
    this.#ttl = ttl;
    this.#owner = owner;
  }

  /**
   * The promise resolves to null if there is no such session.
   * @template [D=S & Data]
   * @param {string} id
   * @param {(error: unknown, data?: D) => void} [callback]
   * @returns {Result}
   */
  get(id, callback) {
    const found = /** @type {Promise<D | undefined>} */ (this.#read(id));
    return respond(callback ? found : found.then((data) => data ?? null), callback);
  }

  /**
   * Does nothing if the session has ended since it was loaded.
   * @type {(id: string, data: Data | (Data & Record<string, unknown>), callback?: Callback) => Result}
   */
  set(id, data, callback) {
    return respond(this.#write(id, data), callback);
  }

  /** @type {(id: string, data: Data, callback?: Callback) => Result} */
  touch(id, data, callback) {
    return respond(this.#extend(id, data), callback);
  }

  /** @type {(id: string, callback?: Callback) => Result} */
  destroy(id, callback) {
    const ended = this.#delete(storeKey(this.#prefix, id)).then(() => {});
    return respond(ended, callback);
  }

  /**
   * Reads all sessions into memory, and adds the field `id` to each.
   * @param {(error: unknown, sessions?: any[]) => void} [callback]
   * @returns {Result}
   */
  all(callback) {
    const sessions = this.#map((id, data) => ({ ...data, id }));
    return respond(sessions, callback);
  }

  /** @type {(callback?: (error: unknown, ids?: string[]) => void) => Result} */
  ids(callback) {
    const ids = this.#map((id) => id);
    return respond(ids, callback);
  }

  /** @type {(callback?: (error: unknown, length: number) => void) => Result} */
  length(callback) {
    return respond(this.#count(), callback);
  }

  /**
   * Ends all sessions of this store. It stops at the first error.
   * @type {(callback?: Callback) => Result}
   */
  clear(callback) {
    return respond(this.#clear(), callback);
  }

  /**
   * Ends all sessions of a user, and returns their number. It reads every session, and passes each to the option `owner`.
   * If that throws, the call ends the user's other sessions, and then fails with the first error.
   * @param {unknown} owner the user's ID
   * @returns {Promise<number>}
   */
  destroyAllOf(owner) {
    return respond(this.#destroyAllOf(owner));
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

  /** @param {string} id */
  async #read(id) {
    const item = await this.#keys.get(storeKey(this.#prefix, id));
    const data = sessionOf(item?.value);
    if (data) this.#stored.set(data, { id, end: Date.now() + (item?.remaining ?? Infinity) });
    return data;
  }

  /** @type {(id: string, data: Data) => Promise<void>} */
  async #write(id, data) {
    const key = storeKey(this.#prefix, id);
    const ttl = this.#lifetime(data);
    const document = {
      // These are JSON text, because a document refuses or changes some of what JSON.stringify accepts.
      data: JSON.stringify(data),
      full_id: key === this.#prefix + id ? undefined : JSON.stringify(id),
    };
    const isStored = () => this.#stored.get(data)?.id === id;
    /** @param {Turn} turn */
    const save = async (turn) => {
      if (ttl > 0) await this.#keys.put(key, document, { ttl, mustExist: isStored() }, turn);
      else await this.#keys.delete(key, turn);
      this.#stored.set(data, { id, end: Date.now() + ttl });
      return true;
    };
    // Later writes depend on one that creates or deletes the session, so none may replace it.
    await this.#keys.inOrder(key, save, ttl > 0 && isStored() ? ranks.save : undefined);
  }

  /** @type {(id: string, data: Data) => Promise<void>} */
  async #extend(id, data) {
    const key = storeKey(this.#prefix, id);
    const ttl = this.#lifetime(data);
    if (ttl <= 0) return void (await this.#delete(key));
    /** @param {Turn} turn */
    const renew = async (turn) => {
      const stored = this.#stored.get(data);
      const gain = stored?.id === id ? Date.now() + ttl - stored.end : Infinity;
      if (Math.abs(gain) <= ttl * slack) return false;
      await Promise.resolve(); // express-session sends the headers right after this call
      if (gain > 0 && keepsOldCookie(id, data)) return false;
      await this.#keys.renew(key, ttl, turn);
      return true;
    };
    await this.#keys.inOrder(key, renew, ranks.renewal);
  }

  /** Reports whether the session existed. @param {string} key */
  #delete(key) {
    return this.#keys.inOrder(key, (turn) => this.#keys.delete(key, turn));
  }

  /**
   * Ignores the field `owner` that earlier releases have stored, because another function may have produced it.
   * @param {unknown} owner
   */
  async #destroyAllOf(owner) {
    const user = ownerText(owner);
    if (!this.#owner) throw new TypeError('destroyAllOf needs a store with the option owner');
    if (user === undefined) throw new TypeError(`the owner is ${owner}`);
    let ended = 0;
    /** @type {{error: unknown} | undefined} */
    let failure;
    for await (const page of this.#keys.pages()) {
      const own = page.filter(({ document }) => {
        const data = sessionOf(document);
        try {
          return data && this.#ownerOf(data) === user;
        } catch (error) {
          failure ??= { error };
          return false;
        }
      });
      ended += (await Promise.all(own.map(({ key }) => this.#delete(key)))).filter(Boolean).length;
    }
    if (failure) throw failure.error;
    return ended;
  }

  /** Returns the user that the option `owner` finds, or else Passport's user. @param {Data} data */
  #ownerOf(data) {
    const user = Object(data).passport?.user;
    const passportId = [user?.id, user].find((id) => id !== undefined && isId(id));
    return ownerText(this.#owner?.(/** @type {S} */ (data)) ?? passportId);
  }

  /** Yields the sessions in pages, and skips other data below the prefix. */
  async *#pages() {
    for await (const page of this.#keys.pages()) {
      yield page.flatMap(({ key, document }) => {
        const data = sessionOf(document);
        const { full_id: fullId, trivet_prefix: store } = Object(document);
        // A document that names no store and lies in a deeper directory is probably not ours.
        if (!data || (!store && key.includes('/', this.#prefix.length))) return [];
        return [{ key, data, id: fullId ? JSON.parse(fullId) : key.slice(this.#prefix.length) }];
      });
    }
  }

  /** @type {<T>(convert: (id: string, data: Data) => T) => Promise<T[]>} */
  async #map(convert) {
    const results = [];
    for await (const page of this.#pages()) results.push(...page.map(({ id, data }) => convert(id, data)));
    return results;
  }

  async #count() {
    let count = 0;
    for await (const page of this.#pages()) count += page.length;
    return count;
  }

  async #clear() {
    for await (const page of this.#pages()) await Promise.all(page.map(({ key }) => this.#delete(key)));
  }

  /**
   * Prefers `originalMaxAge`. A loaded session's `expires` is that of its last save, so it can be past although the
   * cookie was renewed.
   * @param {Data} data
   */
  #lifetime({ cookie }) {
    let ttl = cookie?.originalMaxAge;
    if (cookie?.expires) ttl ??= Number(new Date(cookie.expires)) - Date.now();
    if (typeof ttl !== 'number' || Number.isNaN(ttl)) ttl = this.#ttl;
    return Math.min(ttl, maxTtlMs);
  }
}

/**
 * Returns a new copy of the session in a document, or undefined if the document holds something else.
 * @param {unknown} document
 * @returns {Data | undefined}
 */
function sessionOf(document) {
  const fields = Object(document);
  // An application that had a store of its own may have written the session as the document.
  if (fields.cookie) return globalThis.structuredClone(fields);
  try {
    const data = JSON.parse(fields.data ?? '{}');
    return data.cookie ? data : undefined;
  } catch {
    return undefined;
  }
}

/**
 * Reports whether a response leaves the browser's cookie to expire as before, as it does without the option `rolling`.
 * @type {(id: string, data: Data) => boolean}
 */
function keepsOldCookie(id, data) {
  const response = /** @type {{req?: {res?: ServerResponse}}} */ (data).req?.res;
  if (!data.cookie?.expires || !response?.headersSent) return false;
  return !String(response.getHeader('set-cookie')).includes(encodeURIComponent(id));
}

/**
 * Returns an ID as text, so the number 7 and the string "7" are the same owner.
 * @param {unknown} id
 */
function ownerText(id) {
  if (id === undefined || id === null) return undefined;
  if (!isId(id)) throw new TypeError("the owner of a session must be a user's ID, not an object or a promise");
  return String(id);
}

/** An object is an ID only if it has a text of its own, as MongoDB's IDs do. @param {unknown} value */
function isId(value) {
  return (
    typeof value !== 'object' || (typeof value?.toString === 'function' && !/^\[object \w+\]$/.test(String(value)))
  );
}

/**
 * Passes a result to the callback, or else returns it. It never does both, because `util.promisify` would then warn.
 * The callback runs outside the promise, so that an exception in it is not taken for a failure of the store.
 * @type {(result: Promise<unknown>, callback?: (error: unknown, value: never) => void) => Result}
 */
function respond(result, callback) {
  if (!callback) return warnOnFailure('a call of the session store has failed', result);
  result.then(
    (value) => process.nextTick(callback, null, value),
    (error) => process.nextTick(callback, error),
  );
  return undefined;
}
