/** @import { Api, ApiOptions } from './api.js' */
/** @import { Trivet } from './client.js' */
/** @import { Compare, Op, OpResult, Txn, TxnResult } from './types.js' */
import { apiProperty } from './api.js';
import { encodeTxn, keyOf } from './encoding.js';
import { hasCode } from './errors.js';
import { expiryAfter } from './store-key.js';
import { now } from './time.js';

const query = { values: 'json' };
const pageSize = 500;

/**
 * The keys of one session store. They contain session IDs, which are no logins: express-session accepts only a cookie
 * that is signed with the service's secret.
 *
 * Each document names the prefix of its store, which tells it from those of a store whose prefix overlaps. A document
 * without that field belongs to every store whose prefix covers it.
 */
export class SessionKeys {
  #trivet;
  #prefix;
  /**
   * For each key that is being written, a promise that resolves when all those writes have ended.
   * @type {Map<string, Promise<unknown>>}
   */
  #pendingWrites = new Map();
  /**
   * The same for the puts that can create a key. One that is applied after a later delete would bring the session back.
   * @type {Map<string, Promise<unknown>>}
   */
  #pendingCreations = new Map();

  /**
   * @param {Trivet} trivet
   * @param {string} prefix
   */
  constructor(trivet, prefix) {
    this.#trivet = trivet;
    this.#prefix = prefix;
  }

  /**
   * Is undefined for a wrapper or a stand-in of the client, which gets a plain call of its own methods for each write.
   * @returns {Api | undefined}
   */
  get #api() {
    return Reflect.get(this.#trivet, apiProperty)?.(this.#trivet);
  }

  /**
   * Waits for this store's writes of the key first, because a browser follows a redirect before the session is saved.
   * @param {string} key
   * @returns {Promise<OpResult | undefined>}
   */
  async get(key) {
    const result = await this.#current(key);
    return result?.json && this.#owns(result.json) ? result : undefined;
  }

  /**
   * @param {string} key
   * @param {{data: string}} document
   * @param {{ttl: number, mustExist: boolean}} options
   */
  put(key, document, { ttl, mustExist }) {
    /** @type {Op} */
    const put = { op: 'put', key, json: { trivet_prefix: this.#prefix, ...document }, expires_at: expiryAfter(ttl) };
    if (mustExist) return this.#write(key, { if: [exists(key)], then: [put] });
    const written = this.#api
      ? this.#write(key, this.#unlessForeign(key, put))
      : this.#callUnlessForeign(key, () => this.#trivet.txn({ if: [], then: [put] }));
    return track(this.#pendingCreations, key, written);
  }

  /**
   * Changes a document's expiry time, which takes a put. Its condition keeps it from undoing a save or a logout.
   * @param {string} key
   * @param {number} ttl
   * @param {OpResult} item the result of `get`
   * @returns {Promise<boolean>} false if the key has changed since then
   */
  async renew(key, ttl, { json, mod_revision: revision = 0 }) {
    /** @type {Txn} */
    const txn = {
      if: [{ key, target: 'mod_revision', op: '==', number: revision }],
      then: [{ op: 'put', key, json, expires_at: expiryAfter(ttl) }],
    };
    return (await this.#write(key, txn, 'touch')).succeeded;
  }

  /** @param {string} key */
  async delete(key) {
    if (this.#api) await this.#write(key, this.#unlessForeign(key, { op: 'delete', key }), 'delete');
    else await this.#callUnlessForeign(key, () => this.#trivet.delete(key));
  }

  /**
   * Yields the documents that `get` can return. Each page reads the current state.
   * @returns {AsyncGenerator<{key: string, document: unknown}[], void, undefined>}
   */
  async *pages() {
    await Promise.all(this.#pendingWrites.values());
    const end = `${this.#prefix}\u{10ffff}`;
    let start = this.#prefix;
    let limit = pageSize;
    for (;;) {
      let page;
      try {
        [page] = (await this.#send({ then: [{ op: 'range', start, end, limit }] }, { repeatable: true })).results;
      } catch (error) {
        if (!hasCode(error, 'too_large') || limit === 1) throw error;
        limit = Math.ceil(limit / 2);
        continue;
      }
      const items = (page?.items ?? []).map((item) => ({ key: keyOf(item).key, document: item.json }));
      yield items.filter(({ document }) => this.#owns(document));
      if (!page?.more) return;
      start = `${items.at(-1)?.key}\0`;
    }
  }

  /** @param {unknown} document */
  #owns(document) {
    return (Object(document).trivet_prefix ?? this.#prefix) === this.#prefix;
  }

  /** @type {(key: string, op: Op) => Txn} */
  #unlessForeign(key, op) {
    /** @type {Compare[]} */
    const foreign = [
      { key, target: 'field', field: '/trivet_prefix', op: '>', json: '' },
      { key, target: 'field', field: '/trivet_prefix', op: '!=', json: this.#prefix },
    ];
    return { if: foreign, else: [op] };
  }

  /**
   * Guards a plain call of a wrapper by reading first. IDs are random, so no other store creates the key in between.
   * The write fails if the client is closed between the two requests, so the store's calls must finish first.
   * @type {(key: string, write: () => Promise<unknown>) => Promise<unknown>}
   */
  #callUnlessForeign(key, write) {
    const written = this.#current(key).then((result) => (this.#owns(result?.json) ? write() : undefined));
    return track(this.#pendingWrites, key, written);
  }

  /** @type {(key: string) => Promise<OpResult | undefined>} */
  async #current(key) {
    await this.#pendingWrites.get(key);
    const item = await this.#trivet.get(key);
    return item && { status: 200, json: item.value, mod_revision: item.modRevision, remaining_ms: item.remaining };
  }

  /** @type {(key: string, txn: Txn, label?: string) => Promise<TxnResult>} */
  #write(key, txn, label) {
    const api = this.#api;
    const creation = this.#pendingCreations.get(key);
    if (!api || !creation) return track(this.#pendingWrites, key, this.#send(txn, { op: 'txn', label }));
    // Only an urgent call can start while the client closes.
    const deadline = now() + api.transport.config.timeout;
    const written = creation.then(() => this.#send(txn, { urgent: true, timeout: deadline - now(), label }));
    api.finish(written);
    return track(this.#pendingWrites, key, written);
  }

  /** @type {(txn: Txn, options: ApiOptions) => Promise<TxnResult>} */
  async #send(txn, options) {
    const request = { ...options, query, body: encodeTxn(txn) };
    return this.#api?.[options.op ? 'operate' : 'json']('POST', '/v1/txn', request) ?? this.#trivet.txn(txn);
  }
}

/** Adds a write to those that are pending on its key. @type {<T>(pending: Map<string, Promise<unknown>>, key: string, written: Promise<T>) => Promise<T>} */
function track(pending, key, written) {
  const all = Promise.allSettled([pending.get(key), written]).then(() => {
    if (pending.get(key) === all) pending.delete(key);
  });
  pending.set(key, all);
  return written;
}

/** @type {(key: string) => Compare} */
function exists(key) {
  return { key, target: 'version', op: '>', number: 0 };
}
