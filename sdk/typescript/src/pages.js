// Listings and index queries. With `onCheck`, they ask for the check of each page, on which a transaction can depend.
/** @import { Api, ApiOptions } from './api.js' */
/** @import * as t from './types.js' */
/** @typedef {(check: string) => void} OnCheck */
/** @typedef {{items: t.RawItem[], next?: string, more?: boolean, last?: string, last64?: string, check: string}} Listed */
import { nameSegment } from './arguments.js';
import { duration, itemOf, stringify } from './encoding.js';
import { forRead, withoutNulls } from './options.js';
import { now } from './time.js';
import { encodeWhere, timePositions } from './where.js';

export const pageSize = 1000;
const largestPage = 10_000;
const pageBytes = 4 * 2 ** 20;
/** The longest timeout that a member accepts. */
const longestScan = 60_000;
const values = 'json';
const queryOptions = [
  'where',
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
  requirePrefix(prefix);
  const shared = forRead(options, 'where', 'limit', 'after', 'reverse', ...(onCheck ? [] : ['revision']));
  const conditions = encodeWhere(options.where);
  const { revision, reverse, after } = withoutNulls(options);
  const where = conditions && stringify(conditions);
  const range = { prefix, where, values, revision, reverse: reverse || undefined, check: onCheck && true };
  /** @type {ReturnType<typeof positionAfter>} */
  let position = { after };
  for (let limit = options.limit ?? Infinity; position && limit > 0;) {
    const query = { ...range, ...position, limit: Math.min(limit, pageSize) };
    const page = await listPage(api, query, limited?.(shared) ?? shared);
    onCheck?.(page.check);
    for (const raw of page.items) yield itemOf(raw);
    [limit, position] = [limit - page.items.length, positionAfter(page)];
  }
}

/** @param {string} prefix */
function requirePrefix(prefix) {
  if (prefix === undefined || prefix === null) throw new TypeError(`the prefix is ${prefix}: for every key, pass ''`);
}

/** @type {(api: Api, prefix: string, options: t.CountOptions) => Promise<number>} */
export async function count(api, prefix, options) {
  requirePrefix(prefix);
  const limits = forRead(options, 'where');
  const conditions = encodeWhere(options.where);
  const scan = conditions && scanOptions(api, limits.timeout);
  const query = { prefix, count_only: true, where: conditions && stringify(conditions), timeout: scan?.parameter };
  /** @type {{count: number}} */
  const counted = await api.operate('GET', '/v1/kv', { ...limits, ...scan?.limits, query });
  return counted.count;
}

/**
 * A count with a filter scans in one request, which the member's default timeout must not cut short. Another
 * attempt would start the scan again and slow down the first, so half of the time counts as a wait. The rest leaves
 * time for another member, because a client cannot tell that one behind a load balancer hangs.
 * @type {(api: Api, timeout?: number) => {parameter?: string, limits: {wait: number, timeout: number}}}
 */
function scanOptions(api, timeout = api.transport.config.timeout) {
  const scan = Math.min(Math.max(timeout, 1), longestScan);
  return { parameter: duration(scan), limits: { wait: scan / 2, timeout: timeout - scan / 2 } };
}

/** Sends one request of a listing. @type {(api: Api, query: NonNullable<ApiOptions['query']>, limits: ApiOptions) => Promise<Listed>} */
export function listPage(api, query, limits) {
  const { prefix, where, after, after64, revision, reverse, check } = query;
  // A plain first page is also a range, which can share a batch. Its result has `more` instead of `next`.
  const plain = prefix && (where ?? after ?? after64 ?? revision ?? reverse ?? check) === undefined;
  return api.operate('GET', '/v1/kv', { ...limits, query, op: plain ? 'range' : undefined });
}

/**
 * Returns the parameters that continue a listing, or undefined at its end. A filtered page may be empty, so it names the
 * last key that it has examined.
 * @type {(page: Listed) => {after?: string, after64?: string} | undefined}
 */
export function positionAfter({ items, next, more, last, last64 }) {
  if (!next && !more) return undefined;
  if (last ?? last64) return { after: last, after64: last64 };
  return { after: items.at(-1)?.key, after64: items.at(-1)?.key64 };
}

/**
 * Returns a page that is empty only at the end. A member ends a filtered page once it has examined enough documents, so
 * that may take several requests, which share the timeout.
 * @type {<T>(api: Api, index: string, query: t.PageQuery, onCheck?: OnCheck) => Promise<t.Page<T>>}
 */
export async function queryPage(api, index, query, onCheck) {
  const { timeout = api.transport.config.timeout } = forRead(query, ...queryOptions, 'count');
  const deadline = now() + timeout;
  const limit = Math.min(query.limit ?? pageSize, largestPage);
  const page = await requestPage(api, index, query, onCheck);
  let [added, bytes] = [page.items, 0];
  while (query.where?.length && page.next && page.items.length < limit) {
    if ((bytes += sizeOf(added)) >= pageBytes) break;
    const rest = { after: page.next, limit: limit - page.items.length, count: undefined, offset: undefined };
    const more = await requestPage(api, index, { ...query, ...rest, timeout: Math.max(deadline - now(), 1) }, onCheck);
    page.items = page.items.concat((added = more.items));
    page.examined = (page.examined ?? 0) + (more.examined ?? 0);
    if (more.next) page.next = more.next;
    else delete page.next;
  }
  return decoded(page);
}

/** Is `queryPage` with one request, so that an iterator scans no further than its caller reads. @type {typeof queryPage} */
export const partialPage = async (api, index, query, onCheck) => decoded(await requestPage(api, index, query, onCheck));

/** @typedef {Omit<t.Page, 'items'> & {items: t.RawItem[]}} RawPage */

/** @type {<T>(page: RawPage) => t.Page<T>} */
const decoded = (page) => ({ ...page, items: page.items.map((raw) => itemOf(raw)) });

/** @param {t.RawItem[]} items */
const sizeOf = (items) =>
  Buffer.byteLength(JSON.stringify(items, (_, value) => (typeof value === 'bigint' ? String(value) : value)));

/** @type {(api: Api, index: string, query: t.PageQuery, onCheck?: OnCheck) => Promise<RawPage>} */
async function requestPage(api, index, query, onCheck) {
  const { timeout, signal, maxStaleness, startAfter, endAt, where, ...rest } = withoutNulls(query);
  const positional = { start_after: startAfter, end_at: endAt, times: timePositions(query) };
  const body = { ...positional, where: encodeWhere(where), check: onCheck && true, ...rest };
  body.limit &&= Math.min(body.limit, largestPage);
  const limits = forRead({ timeout, signal, maxStaleness });
  const scan = body.where && body.count ? scanOptions(api, limits.timeout) : undefined;
  /** @type {RawPage & {check: string}} */
  const { check, ...page } = await api.operate('POST', `/v1/indexes/${nameSegment('index', index)}/query`, {
    ...limits,
    op: 'query',
    subject: index,
    ...scan?.limits,
    query: { values, timeout: scan?.parameter },
    body,
    repeatable: true,
  });
  onCheck?.(check);
  return page;
}

/** @type {<T>(fetchPage: (query: t.Query) => Promise<t.Page<T>>, query: t.Query) => AsyncGenerator<t.Item<T>, void, undefined>} */
export async function* matches(fetchPage, query) {
  forRead(query, ...queryOptions);
  for (let { limit = Infinity, after, offset } = withoutNulls(query); limit > 0;) {
    const { items, next } = await fetchPage({ ...query, after, offset, limit: Math.min(limit, pageSize) });
    yield* items;
    if (!next) return;
    [limit, after, offset] = [limit - items.length, next, undefined];
  }
}
