// Patches or deletes the documents under a prefix. Each key's write is a nested transaction that checks the conditions
// again, so a concurrent write causes no conflict and is never undone.
/** @import { Api, ApiOptions } from './api.js' */
/** @import { Listed } from './pages.js' */
/** @import * as t from './types.js' */
/** @typedef {{op: 'delete'} | {op: 'patch', json: object}} Change */
/** @typedef {{key: string} | {key64: string}} Key */
import { invalid } from './arguments.js';
import { stringify } from './encoding.js';
import { hasCode, TrivetError } from './errors.js';
import { common } from './options.js';
import { refuseOutsideWrites } from './outside-writes.js';
import { listPage, pageSize, positionAfter } from './pages.js';
import { withSubject } from './transaction.js';
import { encodeWhere } from './where.js';

/** A transaction has at most 512 nested elements, and each key takes three. */
const maxGroupKeys = 170;
/** It keeps a request within the usual body limit of proxies. */
const maxGroupBytes = 512 * 1024;
const groupsInFlight = 4;
const reservedPrefixes = ['queues/', 'pools/'];

/** Returns the number of keys that it has changed. @type {(api: Api, prefix: string, change: Change, options: t.BulkOptions) => Promise<number>} */
export async function changeAll(api, prefix, change, options) {
  const limits = common(options, 'where');
  const where = encodeWhere(options.where);
  if (options.where !== undefined && !where) {
    throw new TypeError('where is empty: give it a condition, or omit it to change every key under the prefix');
  }
  checkPrefix(prefix);
  refuseOutsideWrites(api, [{ op: 'delete', prefix }]);
  return new BulkChange(api, change, where, limits).run(prefix);
}

/** The patch must be plain JSON. @type {(api: Api, prefix: string, json: object, options?: t.BulkOptions) => Promise<number>} */
export async function patchAll(api, prefix, json, options) {
  if (options === undefined && 'where' in json) {
    throw new TypeError('the patch is missing before the options; to set a field named "where", pass {} as options');
  }
  if (Object.keys(json).length === 0) {
    throw new TypeError('the patch is empty, so it would rewrite the documents without changing them');
  }
  return changeAll(api, prefix, { op: 'patch', json }, options === undefined ? {} : options);
}

/** @param {string} prefix */
function checkPrefix(prefix) {
  if (typeof prefix !== 'string') throw new TypeError(`the prefix must be a string, not ${prefix}`);
  if (prefix === '') throw invalid('the prefix', 'at least one character', prefix);
  const reserved = reservedPrefixes.find((each) => each.startsWith(prefix) || prefix.startsWith(each));
  if (reserved) throw invalid('the prefix', `one that does not overlap ${reserved}`, prefix);
}

class BulkChange {
  #changed = 0;
  /** No request starts once there is one. @type {unknown[]} */
  #errors = [];

  /**
   * @param {Api} api
   * @param {Change} change
   * @param {t.RawCondition[] | undefined} where
   * @param {ApiOptions} limits They apply to each request.
   */
  constructor(api, change, where, limits) {
    this.api = api;
    this.change = change;
    this.where = where;
    this.limits = limits;
  }

  /** @param {string} prefix */
  async run(prefix) {
    const groups = this.#groups(prefix);
    // The loops share the generator, so the others commit while one waits for a page. A failure ends it for all.
    const commitGroups = async () => {
      try {
        for await (const keys of groups) await this.#commit(keys);
      } catch (error) {
        this.#errors.push(error);
      }
    };
    await Promise.all(Array.from({ length: groupsInFlight }, commitGroups));
    if (this.#errors.length > 0) throw this.#failure();
    return this.#changed;
  }

  /** Yields the matches up to the key that is last now, so that new keys cannot prolong the call. @type {(prefix: string) => AsyncGenerator<Key[]>} */
  async *#groups(prefix) {
    const [last] = (await this.#list({ prefix, reverse: true, limit: 1 })).items;
    if (!last) return;
    const lastBytes = last.key64 ? Buffer.from(last.key64, 'base64') : Buffer.from(last.key ?? '');
    const end64 = Buffer.concat([lastBytes, Buffer.of(0)]).toString('base64');
    const range = { start: prefix, end64, where: this.where && stringify(this.where), limit: pageSize };
    const bytesPerKey = Buffer.byteLength(stringify(this.#operation({ key: '' })));
    for (let position = /** @type {object | undefined} */ ({}); position && this.#errors.length === 0;) {
      const page = await this.#list({ ...range, ...position });
      yield* groupsOf(page.items, bytesPerKey);
      position = positionAfter(page);
    }
  }

  /** @type {(query: ApiOptions['query']) => Promise<Listed>} */
  #list(query) {
    return listPage(this.api, { ...query, keys_only: true }, this.limits);
  }

  /** @param {Key} key */
  #operation(key) {
    const condition = this.where ? { where: this.where } : { target: 'version', op: '>', number: 0 };
    return { op: 'txn', if: [{ ...key, ...condition }], then: [{ ...this.change, ...key }] };
  }

  /** @type {(keys: Key[]) => Promise<void>} */
  async #commit(keys) {
    if (this.#errors.length > 0) return;
    // This never runs, but needs feature level 14. Below it, a patch would replace a value that is not an object.
    const otherwise = this.change.op === 'patch' ? [{ op: 'require', ...keys[0] }] : [];
    const body = { then: keys.map((key) => this.#operation(key)), else: otherwise };
    try {
      /** @type {t.TxnResult} */
      const { results } = await this.api.operate('POST', '/v1/txn', { ...this.limits, op: 'txn', body });
      this.#changed += results.filter(({ succeeded }) => succeeded).length;
    } catch (error) {
      if (!hasCode(error, 'too_large') || keys.length === 1) throw withSubject(error, keys);
      const half = keys.length >> 1;
      await this.#commit(keys.slice(0, half));
      await this.#commit(keys.slice(half));
    }
  }

  /** Returns the first error with the progress. Its outcome is `not_applied` only if no group can have changed a key. */
  #failure() {
    const [error] = this.#errors;
    if (!(error instanceof TrivetError)) return error;
    const doubt = this.#changed > 0 || this.#errors.some((each) => Object(each).outcome === 'unknown');
    const detail = `${error.problem.detail ?? error.problem.title}; documents changed so far: ${this.#changed}`;
    const problem = { ...error.problem, detail, changed: this.#changed };
    return new TrivetError({ ...problem, outcome: doubt ? 'unknown' : 'not_applied' }, { cause: error.cause });
  }
}

/** @type {(items: t.RawItem[], bytesPerKey: number) => Generator<Key[]>} */
function* groupsOf(items, bytesPerKey) {
  /** @type {Key[]} */
  let keys = [];
  let bytes = 0;
  for (const { key = '', key64 } of items) {
    const more = bytesPerKey + 2 * Buffer.byteLength(key64 ?? key);
    if (keys.length === maxGroupKeys || (keys.length > 0 && bytes + more > maxGroupBytes)) {
      yield keys;
      [keys, bytes] = [[], 0];
    }
    keys.push(key64 ? { key64 } : { key });
    bytes += more;
  }
  if (keys.length > 0) yield keys;
}
