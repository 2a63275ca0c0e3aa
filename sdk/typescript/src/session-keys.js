/** @import { Api } from './api.js' */
/** @import { Trivet } from './client.js' */
/** @import { Compare, Op, OpResult, Txn, TxnResult } from './types.js' */
import { apiProperty } from './api.js';
import { Batcher } from './batcher.js';
import { encodeTxn, keyOf, stringify } from './encoding.js';
import { hasCode } from './errors.js';
import { expiryAfter } from './store-key.js';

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
  #reads;
  #puts;
  #touches;
  #deletes;
  /**
   * For each key that is being written, a promise that resolves when all those writes have ended.
   * @type {Map<string, Promise<unknown>>}
   */
  #pendingWrites = new Map();

  /**
   * @param {Trivet} trivet
   * @param {string} prefix
   */
  constructor(trivet, prefix) {
    this.#trivet = trivet;
    this.#prefix = prefix;
    const closers = this.#api?.closers ?? new Set();
    this.#reads = new Batcher((ops) => this.#read(ops), closers);
    this.#puts = new Batcher((ops) => this.#send(ops), closers);
    this.#touches = new Batcher((ops) => this.#send(ops, { label: 'touch' }), closers);
    this.#deletes = new Batcher((ops) => this.#send(ops, { label: 'delete' }), closers);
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
    if (!this.#api) {
      if (mustExist) return this.#track(key, this.#trivet.txn({ if: [exists(key)], then: [put] }));
      return this.#callUnlessForeign(key, () => this.#trivet.txn({ if: [], then: [put] }));
    }
    const op = mustExist ? ifExists(key, put) : this.#unlessForeign(key, put);
    return this.#track(key, this.#puts.add(key, op, { mergeable: mustExist, length: document.data.length }));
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
    const renewed = this.#api
      ? this.#touches.add(key, { op: 'txn', ...txn }, { mergeable: true, length: stringify(json).length })
      : this.#trivet.txn(txn);
    await this.#track(key, renewed);
    return Boolean((await renewed)?.succeeded);
  }

  /** @param {string} key */
  delete(key) {
    if (!this.#api) return this.#callUnlessForeign(key, () => this.#trivet.delete(key));
    const deleted = this.#deletes.add(key, this.#unlessForeign(key, { op: 'delete', key }));
    this.#puts.supersede(key, deleted); // a put that is sent after the delete would bring the session back
    return this.#track(key, deleted);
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
        [page] = await this.#send([{ op: 'range', start, end, limit }], { repeatable: true });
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

  /** @type {(key: string, op: Op) => Op} */
  #unlessForeign(key, op) {
    /** @type {Compare[]} */
    const foreign = [
      { key, target: 'field', field: '/trivet_prefix', op: '>', json: '' },
      { key, target: 'field', field: '/trivet_prefix', op: '!=', json: this.#prefix },
    ];
    return { op: 'txn', if: foreign, else: [op] };
  }

  /**
   * Guards a plain call of a wrapper by reading first. IDs are random, so no other store creates the key in between.
   * The write fails if the client is closed between the two requests, so the store's calls must finish first.
   * @type {(key: string, write: () => Promise<unknown>) => Promise<void>}
   */
  #callUnlessForeign(key, write) {
    const written = this.#current(key).then((result) => (this.#owns(result?.json) ? write() : undefined));
    return this.#track(key, written);
  }

  /** @type {(key: string) => Promise<OpResult | undefined>} */
  async #current(key) {
    await this.#pendingWrites.get(key);
    return this.#reads.add(key, { op: 'get', key }, { mergeable: true });
  }

  /** @type {(key: string, written: Promise<unknown>) => Promise<void>} */
  async #track(key, written) {
    const pending = Promise.allSettled([this.#pendingWrites.get(key), written]).then(() => {
      if (this.#pendingWrites.get(key) === pending) this.#pendingWrites.delete(key);
    });
    this.#pendingWrites.set(key, pending);
    await written;
  }

  /** @type {(gets: Op[]) => Promise<OpResult[]>} */
  async #read(gets) {
    if (this.#api) return this.#send(gets, { repeatable: true });
    const keys = gets.map((get) => Object(get).key);
    const found = keys.length === 1 ? Promise.all([this.#trivet.get(keys[0])]) : this.#trivet.getMany(keys);
    const items = await found;
    return items.map(
      (item) =>
        /** @type {OpResult} */ ({ json: item?.value, mod_revision: item?.modRevision, remaining_ms: item?.remaining }),
    );
  }

  /** @type {(ops: Op[], options?: {repeatable?: boolean, label?: string}) => Promise<OpResult[]>} */
  async #send(ops, { repeatable, label } = {}) {
    if (!this.#api) return (await this.#trivet.txn({ then: ops })).results;
    /** @type {TxnResult} */
    const { results } = await this.#api.json('POST', '/v1/txn', {
      query,
      body: encodeTxn({ then: ops }),
      repeatable,
      label: ops.length === 1 && ops[0]?.op === 'get' ? 'get' : label,
    });
    return results;
  }
}

/** @type {(key: string, op: Op) => Op} */
function ifExists(key, op) {
  return { op: 'txn', if: [exists(key)], then: [op] };
}

/** @type {(key: string) => Compare} */
function exists(key) {
  return { key, target: 'version', op: '>', number: 0 };
}
