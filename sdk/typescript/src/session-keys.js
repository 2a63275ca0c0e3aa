/** @import { Api, ApiOptions } from './api.js' */
/** @import { Trivet } from './client.js' */
/** @import { Compare, Op, Txn, TxnResult } from './types.js' */
/** @typedef {{deadline?: number}} Turn A call of `inOrder` has a deadline if it has waited for earlier ones. */
/** @typedef {{key: string, document: unknown}[]} Documents */
import { apiProperty } from './api.js';
import { encodeTxn, keyOf } from './encoding.js';
import { hasCode } from './errors.js';
import { now } from './time.js';
import { WriteOrder } from './write-order.js';

const query = { values: 'json' };
const pageSize = 500;
/** @type {WeakMap<Trivet, WriteOrder>} */
const writesOf = new WeakMap();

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
  #writes;

  /**
   * @param {Trivet} trivet
   * @param {string} prefix
   */
  constructor(trivet, prefix) {
    this.#trivet = trivet;
    this.#prefix = prefix;
    this.#writes = writesOf.get(trivet) ?? new WriteOrder();
    writesOf.set(trivet, this.#writes);
  }

  /**
   * Is undefined for a wrapper or a stand-in of the client, which gets a plain call of its own methods for each write.
   * @returns {Api | undefined}
   */
  get #api() {
    return Reflect.get(this.#trivet, apiProperty)?.(this.#trivet);
  }

  /**
   * Adds a write to the client's `WriteOrder`. The wait for its turn counts toward the client's timeout.
   * `put`, `renew` and `delete` may be called only within `write`.
   * @type {(key: string, write: (turn: Turn) => Promise<boolean>, rank?: number) => Promise<boolean>}
   */
  inOrder(key, write, rank) {
    const api = this.#api;
    const earlier = this.#writes.pending(key);
    const turn = earlier && api ? { deadline: now() + api.transport.config.timeout } : {};
    const written = this.#writes.add(key, () => write(turn), rank);
    if (earlier) api?.finish(written);
    return written;
  }

  /**
   * Waits for the writes of the key first, because a browser follows a redirect before the session is saved.
   * @param {string} key
   */
  async get(key) {
    await this.#writes.pending(key);
    const item = await this.#trivet.get(key);
    return item?.value && this.#owns(item.value) ? item : undefined;
  }

  /**
   * @param {string} key
   * @param {{data: string}} document
   * @param {{ttl: number, mustExist: boolean}} options
   * @param {Turn} turn
   */
  async put(key, document, { ttl, mustExist }, turn) {
    /** @type {Op} */
    const put = { op: 'put', key, json: { trivet_prefix: this.#prefix, ...document }, ttl };
    if (mustExist) await this.#write({ if: [exists(key)], then: [put] }, turn);
    else if (this.#api) await this.#write(this.#unlessForeign(key, put), turn);
    else if (await this.#mayWrite(key)) await this.#trivet.txn({ if: [], then: [put] });
  }

  /**
   * Gives a document a new TTL, if it still exists. A touch writes no value, so it cannot undo a save or a logout.
   * @type {(key: string, ttl: number, turn: Turn) => Promise<void>}
   */
  async renew(key, ttl, turn) {
    /** @type {Op} */
    const touch = { op: 'txn', if: [exists(key)], then: [{ op: 'touch', key, ttl }] };
    await this.#write(this.#unlessForeign(key, touch), turn, 'touch');
  }

  /** Reports whether it deleted a document. @type {(key: string, turn: Turn) => Promise<boolean>} */
  async delete(key, turn) {
    if (!this.#api) return (await this.#mayWrite(key)) && this.#trivet.delete(key);
    const { results } = await this.#write(this.#unlessForeign(key, { op: 'delete', key }), turn, 'delete');
    return Boolean(results[0]?.deleted);
  }

  /**
   * Yields the documents that `get` can return. Each page reads the current state.
   * @returns {AsyncGenerator<Documents, void, undefined>}
   */
  async *pages() {
    await this.#writes.allPending();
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
   * @param {string} key
   */
  async #mayWrite(key) {
    return this.#owns((await this.#trivet.get(key))?.value);
  }

  /** @type {(txn: Txn, turn: Turn, label?: string) => Promise<TxnResult>} */
  #write(txn, { deadline }, label) {
    // Only an urgent call can start while the client closes.
    const late = deadline ? { urgent: true, timeout: timeLeft(deadline) } : {};
    return this.#send(txn, { ...late, op: 'txn', label });
  }

  /** @type {(txn: Txn, options: ApiOptions) => Promise<TxnResult>} */
  async #send(txn, options) {
    const request = { ...options, query, body: encodeTxn(txn) };
    return this.#api?.[options.op ? 'operate' : 'json']('POST', '/v1/txn', request) ?? this.#trivet.txn(txn);
  }
}

/** @type {(deadline: number) => number} */
function timeLeft(deadline) {
  return Math.max(deadline - now(), 1);
}

/** @type {(key: string) => Compare} */
function exists(key) {
  return { key, target: 'version', op: '>', number: 0 };
}
