/** @import * as t from './types.js' */
import { Api, apiProperty } from './api.js';
import { checkPatch, checkTypes, nameSegment, requireExistingKey, revisionOf } from './arguments.js';
import { changeAll, patchAll } from './bulk.js';
import { requireValues } from './conditions.js';
import { Config } from './config.js';
import { milliseconds } from './duration.js';
import { bytesOf, duration, encodeTxn, encodeValue, itemOf, segment } from './encoding.js';
import { hasCode, orMissing, TrivetError } from './errors.js';
import { every } from './every.js';
import { guardOnError } from './hooks.js';
import { lock, withLock } from './lock.js';
import { OnceRecord } from './once.js';
import { common, forRead, forWrite, refuseUnknown, withoutNulls } from './options.js';
import { refuseOutsideWrites } from './outside-writes.js';
import { count, list, matches, partialPage, queryPage } from './pages.js';
import { request } from './request.js';
import { now, pause } from './time.js';
import { transact, withSubject } from './transaction.js';
import { txOf } from './tx.js';
import { update, updateMany, updateOnce } from './update.js';
import { watch } from './watch.js';
import { Worker } from './worker.js';
import { addOperation, addOptions, cancelOperation, copyPatch, enqueueFields, enqueueOptions, putFields, putOptions } from './writes.js';

const storeMethods = /** @type {const} */ (['get', 'txn', 'delete']);
const maxTxnOps = 512;
const values = 'json';
const timeLeft = (/** @type {unknown} */ ms) => (ms === undefined ? {} : { remaining: Number(ms) });
/** @type {<T>(raw: t.RawItem & Pick<t.OpResult, 'remaining_ms'>) => t.Item<T>} */
const timedItemOf = (raw) => Object.assign(/** @type {t.Item<never>} */ (itemOf(raw)), timeLeft(raw.remaining_ms));
const keyPath = (/** @type {string} */ key) => `/v1/kv/${segment(key)}`;

/** A client of a Trivet cluster. A process needs only one. Reads are linearizable unless they have a `maxStaleness`, and each write is applied at most once. */
export class Trivet {
  #api;

  /**
   * @param {t.Options | string | string[] | URL} [settings] the options, or only the endpoints
   * @param {t.Options} [more] options that follow the endpoints
   */
  constructor(settings = {}, more) {
    const named = typeof settings === 'string' || Array.isArray(settings) || settings instanceof URL ? { endpoints: String(settings) || undefined } : settings;
    for (const part of [named, more ?? {}]) {
      refuseUnknown('the options', part, 'endpoints', 'certs', 'ca', 'token', 'tokenFile', 'clientCert', 'clientKey', 'timeout', 'onCall', 'traceparent');
    }
    const options = withoutNulls(more ? { ...named, ...withoutNulls(more) } : named);
    this.#api = new Api(new Config(options));
    const apiOf = (/** @type {unknown} */ client) =>
      client === this && storeMethods.every((name) => this[name] === originalMethods[name].value) ? this.#api : undefined;
    Reflect.defineProperty(this, apiProperty, { value: apiOf, configurable: true });
  }

  /**
   * Returns a key's item, or undefined if there is none.
   * @template [T=unknown]
   * @param {string} key
   * @param {t.ReadOptions} [options]
   * @returns {Promise<t.Item<T> | undefined>}
   */
  async get(key, options = {}) {
    const { timeout, signal, maxStaleness } = forRead(options);
    /** @type {t.RawItem & t.OpResult | undefined} */
    const found = await this.#api.operate('GET', `${keyPath(key)}?values=${values}`, { op: 'get', subject: key, timeout, signal, maxStaleness });
    return found && timedItemOf(found);
  }

  /**
   * Returns the keys' items in order, with undefined for a missing one. Up to 512 keys and 8 MiB are read at one revision.
   * @template [T=unknown]
   * @param {readonly string[]} keys
   * @param {t.ReadOptions} [options]
   * @returns {Promise<(t.Item<T> | undefined)[]>}
   */
  async getMany(keys, options = {}) {
    if (!Array.isArray(keys)) throw new TypeError('the keys must be an array');
    const shared = forRead(options), deadline = now() + (shared.timeout ?? this.#api.transport.config.timeout), ops = keys.map((key) => ({ op: 'get', key }));
    /** @type {(t.Item<T> | undefined)[]} */
    const items = [];
    for (let size = maxTxnOps; items.length < ops.length;) {
      const then = ops.slice(items.length, items.length + size);
      try {
        /** @type {t.TxnResult} */
        const { results } = await this.#api.operate('POST', '/v1/txn', { ...shared, op: 'txn', timeout: deadline - now(), query: { values }, body: { then }, repeatable: true });
        for (const result of results) items.push(result.status === 404 ? undefined : timedItemOf(/** @type {t.RawItem} */ (result)));
      } catch (error) {
        if (!hasCode(error, 'too_large') || then.length === 1) throw error;
        size = Math.ceil(then.length / 2);
      }
    }
    return items;
  }

  /**
   * Returns a key's exact bytes, even if they are JSON.
   * @param {string} key
   * @param {t.ReadOptions} [options]
   * @returns {Promise<Uint8Array | undefined>}
   */
  async getBytes(key, options = {}) {
    return (await this.#api.send('GET', keyPath(key), { ...forRead(options), query: { raw: true } }).catch(orMissing))?.body;
  }

  /**
   * Stores binary data as it is, and anything else as JSON. It refuses what JSON would lose, such as a Set.
   * @param {string} key
   * @param {unknown} value
   * @param {t.PutOptions} [options]
   * @returns {Promise<t.Written>}
   */
  async put(key, value, options = {}) {
    if (value === undefined) throw new TypeError('the value is undefined');
    refuseOutsideWrites(this.#api, [{ op: 'put', key }]);
    return this.#api.operate('PUT', keyPath(key), { ...forWrite(options, ...putOptions, 'ifRevision'), op: 'put', subject: key, query: putFields(options), encoded: encodeValue(value) });
  }

  /**
   * Runs a function as a serializable transaction, and returns its result. The writes that it makes through `tx` commit
   * together, and only if nothing that it has read through `tx` has changed. Otherwise it runs again, so it must have no
   * other effects. If it throws, nothing is written, and its error is passed on unless its reads were inconsistent.
   * It must await its reads, and must not write what it has read through the client. The timeout includes its time.
   * @template R
   * @param {(tx: t.Tx) => R | Promise<R>} body
   * @param {t.TransactionOptions} [options]
   * @returns {Promise<R>}
   */
  async transaction(body, options = {}) {
    if (typeof body !== 'function') throw new TypeError('the first argument of transaction must be a function; txn takes a list of operations');
    const shared = common(options, 'once', 'guard'), { once } = options;
    return transact(this.#api, (state) => body(txOf(state)), { ...shared, record: once === undefined ? undefined : new OnceRecord(once) });
  }

  /**
   * Replaces a key's value with what the function returns for it, and returns that. The function gets undefined for a
   * missing key, and runs again after a concurrent write. The key keeps its TTL, and unchanged numbers keep their digits.
   * `ttlIfNew` is the TTL of a key that the update creates. The function's second argument is the `tx` of the update's transaction.
   * @template [T=unknown]
   * @param {string} key
   * @param {(value: T | undefined, tx: t.Tx) => T | Promise<T>} change
   * @param {t.UpdateOptions} [options]
   * @returns {Promise<T>}
   */
  async update(key, change, options = {}) {
    return update(this.#api, key, change, options);
  }

  /**
   * Is `update` for up to 512 keys, which change together or not at all. The function gets their values in order, and returns as many.
   * @template [T=unknown]
   * @param {readonly string[]} keys
   * @param {(values: (T | undefined)[], tx: t.Tx) => T[] | Promise<T[]>} change
   * @param {t.UpdateOptions} [options]
   * @returns {Promise<T[]>}
   */
  async updateMany(keys, change, options = {}) {
    return updateMany(this.#api, keys, change, options);
  }

  /**
   * Is `updateMany` for a request with an idempotency key, and takes up to 511 keys. The function returns
   * `{ values, result }`, and the result is recorded in the same transaction as the values. While the record exists,
   * any client returns its result without calling the function, or fails with `idempotency_key_reused` if the request
   * differs. The result is returned as decoded from its JSON. If the function throws, nothing is written or recorded.
   * It may also return `ops`, such as enqueues and deletes, which that transaction applies too.
   * @template [T=unknown]
   * @template [R=unknown]
   * @param {t.Once} once
   * @param {readonly string[]} keys
   * @param {t.OnceChange<T, R>} change
   * @param {t.UpdateOptions} [options]
   * @returns {Promise<R>}
   */
  async updateOnce(once, keys, change, options = {}) {
    return updateOnce(this.#api, once, keys, change, options);
  }

  /**
   * Applies a JSON merge patch: it sets the given fields, and removes those that are null.
   * @param {string} key
   * @param {object} patch
   * @param {t.ConditionOptions} [options]
   * @returns {Promise<t.Written>}
   */
  async patch(key, patch, options = {}) {
    const shared = forWrite(options, 'ifRevision');
    checkPatch(patch);
    requireExistingKey('patch', options.ifRevision);
    refuseOutsideWrites(this.#api, [{ op: 'patch', key }]);
    return this.#api.operate('PATCH', keyPath(key), { ...shared, op: 'patch', subject: key, headers: { ...shared.headers, 'content-type': 'application/merge-patch+json' }, body: patch });
  }

  /**
   * Deletes a key, and reports whether it existed.
   * @param {string} key
   * @param {t.ConditionOptions} [options]
   */
  async delete(key, options = {}) {
    const shared = forWrite(options, 'ifRevision');
    requireExistingKey('delete', options.ifRevision);
    refuseOutsideWrites(this.#api, [{ op: 'delete', key }]);
    /** @type {{deleted: number}} */
    const { deleted } = await this.#api.operate('DELETE', keyPath(key), { op: 'delete', subject: key, ...shared });
    return deleted > 0;
  }

  /**
   * Applies a merge patch to the documents under a prefix that meet `where`, and returns their number. Each is changed
   * once, and only while it matches. The call is not atomic, and is safe to repeat. Its timeout applies to each request.
   * @param {string} prefix
   * @param {object} patch
   * @param {t.BulkOptions} [options]
   * @returns {Promise<number>}
   */
  async patchAll(prefix, patch, options) {
    return patchAll(this.#api, prefix, copyPatch(patch), options);
  }

  /**
   * Is `patchAll` for deleting.
   * @param {string} prefix
   * @param {t.BulkOptions} [options]
   * @returns {Promise<number>}
   */
  async deleteAll(prefix, options = {}) {
    return changeAll(this.#api, prefix, { op: 'delete' }, options);
  }

  /**
   * Adds to a counter, or fails with `out_of_bounds`. The TTL applies if the key is new or has no expiry.
   * With `field`, it adds to that field of an existing document.
   * The value is a bigint beyond ±(2^53 - 1). Its type allows for that if the delta is a bigint.
   * @template {t.Integer} [D=number]
   * @param {string} key
   * @param {D} [delta]
   * @param {t.AddOptions} [options]
   * @returns {Promise<t.Counter<D extends number ? number : t.Integer>>}
   */
  async add(key, delta = /** @type {D} */ (1), options = {}) {
    if (delta === null) throw new TypeError('the delta is null');
    // Before options, undefined is the way to skip the delta. As the last argument, it is an amount that was not found.
    if (arguments.length === 2 && arguments[1] === undefined) throw new TypeError('the delta is undefined: to add 1, omit it');
    checkTypes({ delta });
    refuseOutsideWrites(this.#api, [{ op: 'add', key }]);
    if ('field' in Object(options)) {
      const shared = forWrite(options, ...addOptions), then = [addOperation(key, delta, options)];
      /** @type {Promise<t.TxnResult>} */
      const committed = this.#api.operate('POST', '/v1/txn', { ...shared, op: 'txn', body: { then } });
      const { revision, results } = await committed.catch((error) => { throw withSubject(error, then); });
      return { value: /** @type {never} */ (results[0]?.sums?.[0]), revision };
    }
    /** @type {{value: D extends number ? number : t.Integer, revision: number, remaining_ms?: number}} */
    const sum = await this.#api.operate('POST', keyPath(key), { op: 'add', subject: key, query: { add: delta, min: options.min, max: options.max, ttl: duration(options.ttl) }, ...forWrite(options, ...addOptions) });
    return { value: sum.value, revision: sum.revision, ...timeLeft(sum.remaining_ms) };
  }

  /**
   * Restarts or replaces a key's TTL, and returns its item, or undefined if there is none.
   * @template [T=unknown]
   * @param {string} key
   * @param {t.IdempotentOptions & {ttl?: t.Duration}} [options]
   * @returns {Promise<t.Item<T> | undefined>}
   */
  async touch(key, options = {}) {
    /** @type {{item: t.RawItem, remaining_ms?: number} | undefined} */
    const touched = await this.#api.json('POST', keyPath(key), { ...forWrite(options, 'ttl'), query: { touch: true, ttl: duration(options.ttl), values } }).catch(orMissing);
    return touched && { ...itemOf(touched.item), ...timeLeft(touched.remaining_ms) };
  }

  /**
   * Applies one branch of a transaction atomically.
   * @param {t.Txn} txn
   * @param {t.IdempotentOptions} [options]
   * @returns {Promise<t.TxnResult>}
   */
  async txn(txn, options = {}) {
    refuseUnknown('the transaction', txn, 'if', 'then', 'else', 'guard');
    refuseOutsideWrites(this.#api, [{ ...txn, op: 'txn' }]);
    return this.#api.operate('POST', '/v1/txn', { op: 'txn', query: { values }, body: encodeTxn(txn), ...forWrite(options) });
  }

  /**
   * Iterates over the keys with a prefix, in byte order. Each page reads the current state, or that of `revision`.
   * @template [T=unknown]
   * @param {string} prefix
   * @param {t.ListOptions} [options]
   * @returns {AsyncGenerator<t.Item<T>, void, undefined>}
   */
  list(prefix, options = {}) {
    return list(this.#api, prefix, options);
  }

  /**
   * Returns the number of keys with a prefix, at one revision. With `where`, the member reads all their documents.
   * @param {string} prefix
   * @param {t.CountOptions} [options]
   * @returns {Promise<number>}
   */
  async count(prefix, options = {}) {
    return count(this.#api, prefix, options);
  }

  /**
   * Creates an index unless it exists, and waits until it is ready. Only an explicit `timeout` ends that wait, with `index_not_ready`.
   * @param {string} name
   * @param {t.IndexSpec} spec
   * @param {t.CallOptions} [options]
   */
  async createIndex(name, spec, options = {}) {
    refuseUnknown('the index', spec, 'prefix', 'prefix64', 'unique', 'strict', 'fields');
    requireValues(spec);
    const path = `/v1/indexes/${nameSegment('index', name)}`, { timeout, signal } = common(options), deadline = now() + (timeout ?? Infinity);
    /** @type {{state: string, error?: string}} */
    let index = await this.#api.json('PUT', path, { timeout, signal, body: withoutNulls(spec) });
    while (index.state === 'building') {
      await pause(Math.min(200, deadline - now()), signal);
      try {
        index = await this.#api.json('GET', path, { timeout: timeout && deadline - now(), signal });
      } catch (error) {
        if (!hasCode(error, 'unavailable') || deadline - now() > 200) throw error;
        throw new TrivetError({ code: 'index_not_ready', detail: `the index ${name} was still building at the timeout, and its build continues` });
      }
    }
    if (index.state !== 'ready') throw new TrivetError({ code: 'index_not_ready', detail: `the index ${name} has failed: ${index.error}` });
  }

  /**
   * Returns one page of an index's matches. It is empty only if no match is left.
   * @template [T=unknown]
   * @param {string} index
   * @param {t.PageQuery} [query]
   * @returns {Promise<t.Page<T>>}
   */
  async queryPage(index, query = {}) {
    return queryPage(this.#api, index, query);
  }

  /**
   * Iterates over an index's matches. Each page reads the current state.
   * @template [T=unknown]
   * @param {string} index
   * @param {t.Query} [query]
   * @returns {AsyncGenerator<t.Item<T>, void, undefined>}
   */
  query(index, query = {}) {
    return matches((page) => (query.where ? partialPage(this.#api, index, page) : this.queryPage(index, page)), query);
  }

  /**
   * Yields a snapshot, and then every change once and in order, through any outage. If changes are no longer
   * retained, it yields a new snapshot or, with `after`, fails with `compacted`.
   * @template [T=unknown]
   * @param {t.WatchOptions} options
   * @returns {AsyncGenerator<t.Update<T>, void, undefined>}
   */
  watch(options) {
    refuseUnknown('the options', options, 'key', 'prefix', 'after', 'signal', 'onError');
    return watch(this.#api, { ...guardOnError(withoutNulls(options)), after: revisionOf(options.after) });
  }

  /**
   * Acquires a lock and renews it until it is released, or fails with `locked`.
   * @param {string} name
   * @param {t.LockOptions} [options]
   * @returns {Promise<t.Lock>}
   */
  async lock(name, options = {}) {
    const shared = common(options, 'ttl', 'wait', 'owner'), { ttl, wait, owner } = withoutNulls(options);
    return lock(this.#api, name, { ...shared, ttl: milliseconds('ttl', ttl), wait: milliseconds('wait', wait), owner });
  }

  /**
   * Calls a function while it holds a lock, and returns its result. It fails with the function's error if there is one,
   * and otherwise with `lock_lost` if the lock was lost.
   * @template R
   * @param {string} name
   * @param {(lock: t.Lock) => R | Promise<R>} block
   * @param {t.LockOptions} [options]
   * @returns {Promise<R>}
   */
  async withLock(name, block, options = {}) {
    if (typeof block !== 'function') throw new TypeError('the second argument of withLock must be a function');
    return withLock(await this.lock(name, options), block);
  }

  /**
   * Adds a job to a queue. Its value is stored as by `put`.
   * @param {string} queue
   * @param {unknown} value
   * @param {t.EnqueueOptions} [options]
   * @returns {Promise<t.Enqueued>}
   */
  async enqueue(queue, value, options = {}) {
    if (value === undefined) throw new TypeError('the value is undefined');
    const bytes = bytesOf(value), payload = bytes ? { value64: Buffer.from(bytes).toString('base64') } : { json: value };
    const shared = forWrite(options, ...enqueueOptions), body = { ...payload, ...enqueueFields(options) };
    return this.#api.operate('POST', `/v1/queues/${nameSegment('queue', queue)}/jobs`, { ...shared, op: 'enqueue', subject: queue, body });
  }

  /**
   * Deletes the job with an ID or a unique key, and reports whether there was one to delete.
   * @param {string} queue
   * @param {t.JobName} job
   * @param {t.IdempotentOptions} [options]
   * @returns {Promise<boolean>}
   */
  async cancelJob(queue, job, options = {}) {
    const then = [cancelOperation(queue, job)];
    try {
      const { results } = await this.txn({ then }, options);
      return 'id' in job || Boolean(results[0]?.deleted);
    } catch (error) {
      if ('id' in job && hasCode(error, 'not_found')) return false;
      throw withSubject(error, then);
    }
  }

  /**
   * Calls the handler for each job until the signal is aborted. A job is acknowledged if the handler returns, and retried
   * if it throws, or if the job was canceled and the handler has not called `done`.
   * It rejects if the client is closed, if its first receive is refused, or if its token is denied for a minute.
   * @template [T=unknown]
   * @param {string} queue
   * @param {(job: t.Job<T>) => unknown} handler
   * @param {t.WorkOptions} [options]
   * @returns {Promise<void>}
   */
  async work(queue, handler, options = {}) {
    refuseUnknown('the options', options, 'signal', 'concurrency', 'maxAttempts', 'visibility', 'jobTimeout', 'grace', 'backoff', 'maxBackoff', 'ordered', 'onError');
    return new Worker(this.#api, queue, handler, guardOnError(withoutNulls(options.maxAttempts === null ? { ...options, maxAttempts: 0 } : options))).run();
  }

  /**
   * Enqueues one job per period, however many instances call it, until the signal is aborted. A job's value is the start of its
   * period in Unix milliseconds. It rejects if the client is closed, or if its first requests are refused.
   * @param {string} queue
   * @param {t.Duration} period at least a second
   * @param {t.EveryOptions} [options]
   * @returns {Promise<void>}
   */
  async every(queue, period, options = {}) {
    refuseUnknown('the options', options, 'signal', 'onError');
    return every(this, this.#api, queue, milliseconds('period', period), guardOnError(withoutNulls(options)));
  }

  /**
   * Calls any route, with failover and an identity. It returns parsed JSON, or the bytes of any other response.
   * @template [T=unknown]
   * @param {string} method
   * @param {string} path such as `/v1/leases`, already escaped
   * @param {t.RequestOptions} [options]
   * @returns {Promise<T>}
   */
  async request(method, path, options = {}) {
    return request(this.#api, method.toUpperCase(), path, options);
  }

  /** Lets pending writes finish, and ends all other calls, watches, workers and renewals. Stop workers and release locks first. */
  close() {
    return this.#api.close();
  }

  /** Closes the client at the end of the scope of `await using`. */
  [Symbol.asyncDispose]() {
    return this.close();
  }
}

/** Instrumentation and mocks may replace the methods on the prototype later. */
const originalMethods = Object.getOwnPropertyDescriptors(Trivet.prototype);
