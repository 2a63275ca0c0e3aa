// Translates a request into the equivalent operation of POST /v1/batch.
/** @import { ApiOptions } from './api.js' */
/** @import { Call } from './transport.js' */

/** A longer operation would delay the others, and gains little from a batch. */
const maxLength = 16 * 1024;
/** A session retains the results of a whole batch, so a write that returns values needs its own. Ranges can be slow. */
const returnsValues = /"op":"(?:get|range|touch)"|"prev":/;
const slowQuery = /"(?:count|offset)":/;
const ownership = /^([\w.-]+)\/(0|[1-9]\d*)=([1-9]\d*)$/;
const sampled = /[13579bdf]$/;

/** @type {Record<string, string>} */
const subjects = { enqueue: 'queue', nack: 'queue', receive: 'queue', query: 'index' };

/**
 * Returns the operation's JSON without its closing brace, or undefined if the call needs a request of its own.
 * @type {(call: Call, options: ApiOptions) => string | undefined}
 */
export function operationOf({ body, headers, write }, { op, subject, id, query, guard }) {
  if (op === 'query' && slowQuery.test(String(body))) return undefined;
  if (headers['idempotency-key'] || (body?.length ?? 0) > maxLength || subject === '') return undefined;
  // A member reports a sampled trace for each request.
  if (headers['traceparent'] && sampled.test(headers['traceparent'])) return undefined;
  let text = `{"op":"${op}"`;
  if (subject !== undefined) text += `,"${subjects[op ?? ''] ?? 'key'}":${JSON.stringify(subject)}`;
  if (id !== undefined) text += `,"id":${JSON.stringify(id)}`;
  for (const name in query) {
    const value = query[name];
    if (value === undefined || name === 'values') continue;
    const literal = literalOf(value);
    if (literal === undefined) return undefined;
    text += `,"${name === 'add' ? 'delta' : name}":${literal}`;
  }
  if (headers['if-match']) {
    if (!/^"[1-9]\d*"$/.test(headers['if-match'])) return undefined;
    text += `,"if_match":${headers['if-match'].slice(1, -1)}`;
  } else if (headers['if-none-match']) {
    if (op !== 'put') return undefined;
    text += ',"if_none_match":true';
  }
  if (guard !== undefined) {
    const fields = guardOf(guard);
    if (fields === undefined) return undefined;
    text += `,"guard":[{${fields}}]`;
  }
  if (body === undefined || (body === '{}' && op === 'txn')) return text;
  if (typeof body !== 'string')
    return op === 'put' ? `${text},"value64":"${Buffer.from(body).toString('base64')}"` : undefined;
  if (op === 'put' || op === 'patch') return `${text},"json":${body}`;
  if (op === 'query') return `${text},"query":${body}`;
  return op === 'txn' && write && returnsValues.test(body) ? undefined : `${text},${body.slice(1, -1)}`;
}

/** JSON.stringify would turn NaN into null, which a member may take for a missing bound. @param {unknown} value */
function literalOf(value) {
  if (typeof value === 'string') return JSON.stringify(value);
  return typeof value === 'boolean' || typeof value === 'bigint' || Number.isSafeInteger(value)
    ? String(value)
    : undefined;
}

/** @param {NonNullable<ApiOptions['guard']>} guard */
function guardOf(guard) {
  if (typeof guard !== 'string') {
    return Number.isSafeInteger(guard.token)
      ? `"lock":${JSON.stringify(guard.name)},"token":${guard.token}`
      : undefined;
  }
  const [, pool, partition, token] = ownership.exec(guard) ?? [];
  return pool && `"pool":"${pool}","partition":${partition},"token":${token}`;
}
