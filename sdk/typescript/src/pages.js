// Listings and index queries. With `onCheck`, they ask for the check of each page, on which a transaction can depend.
/** @import { Api } from './api.js' */
/** @import * as t from './types.js' */
/** @typedef {(check: string) => void} OnCheck */
import { nameSegment } from './arguments.js';
import { milliseconds } from './duration.js';
import { itemOf } from './encoding.js';
import { common, withoutNulls } from './options.js';

const pageSize = 1000;
const largestPage = 10_000;
const values = 'json';
const queryOptions = [
  'equal',
  'in',
  'start',
  'startAfter',
  'end',
  'endAt',
  'prefix',
  'reverse',
  'limit',
  'after',
  'offset',
];

/**
 * In a transaction, `limited` lowers the timeout of each page to the time that is left.
 * @type {<T>(api: Api, prefix: string, options: t.ListOptions, onCheck?: OnCheck, limited?: <O extends t.CallOptions>(options: O) => O) => AsyncGenerator<t.Item<T>, void, undefined>}
 */
export async function* list(api, prefix, options, onCheck, limited) {
  if (prefix === undefined || prefix === null)
    throw new TypeError(`the prefix is ${prefix}: to list every key, pass ''`);
  const shared = common(options, 'limit', 'after', 'reverse', ...(onCheck ? [] : ['revision']));
  for (let { limit = Infinity, after } = withoutNulls(options), after64; limit > 0;) {
    /** @type {t.RequestOptions['query']} */
    const query = {
      prefix,
      after,
      after64,
      values,
      revision: options.revision,
      reverse: options.reverse || undefined,
      limit: Math.min(limit, pageSize),
      check: onCheck && true,
    };
    // A plain first page is also a range, which can share a batch. Its result has `more` instead of `next`.
    /** @type {boolean} */
    const plain = prefix !== '' && (after ?? after64 ?? query.revision ?? query.reverse ?? query.check) === undefined;
    /** @type {{items: t.RawItem[], next?: string, more?: boolean, check: string}} */
    const { items, next, more, check } = await (plain
      ? api.operate('GET', '/v1/kv', { ...shared, query, op: 'range' })
      : api.json('GET', '/v1/kv', { ...(limited?.(shared) ?? shared), query }));
    onCheck?.(check);
    for (const raw of items) yield itemOf(raw);
    if (!next && !more) return;
    [limit, after, after64] = [limit - items.length, items.at(-1)?.key, items.at(-1)?.key64];
  }
}

/** @type {<T>(api: Api, index: string, query: t.PageQuery, onCheck?: OnCheck) => Promise<t.Page<T>>} */
export async function queryPage(api, index, query, onCheck) {
  common(query, ...queryOptions, 'count');
  const { timeout, signal, startAfter, endAt, ...rest } = withoutNulls(query);
  const body = { start_after: startAfter, end_at: endAt, check: onCheck && true, ...rest };
  body.limit &&= Math.min(body.limit, largestPage);
  /** @type {Omit<t.Page, 'items'> & {items: t.RawItem[], check: string}} */
  const { check, ...page } = await api.operate('POST', `/v1/indexes/${nameSegment('index', index)}/query`, {
    op: 'query',
    subject: index,
    timeout: milliseconds('timeout', timeout),
    signal,
    query: { values },
    body,
    repeatable: true,
  });
  onCheck?.(check);
  return { ...page, items: page.items.map((raw) => itemOf(raw)) };
}

/** @type {<T>(fetchPage: (query: t.Query) => Promise<t.Page<T>>, query: t.Query) => AsyncGenerator<t.Item<T>, void, undefined>} */
export async function* matches(fetchPage, query) {
  common(query, ...queryOptions);
  for (let { limit = Infinity, after, offset } = withoutNulls(query); limit > 0;) {
    const { items, next } = await fetchPage({ ...query, after, offset, limit: Math.min(limit, pageSize) });
    yield* items;
    if (!next) return;
    [limit, after, offset] = [limit - items.length, next, undefined];
  }
}
