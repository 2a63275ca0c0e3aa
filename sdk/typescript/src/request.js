// Calls a route that has no method of its own.
/** @import { Api, ApiOptions } from './api.js' */
/** @import { Attempt } from './member.js' */
/** @import { RequestOptions } from './types.js' */
import { unescape } from 'node:querystring';
import { gunzipSync } from 'node:zlib';
import { requireNestedValues, requireValues } from './conditions.js';
import { milliseconds } from './duration.js';
import { parse, segment } from './encoding.js';
import { common, withoutNulls } from './options.js';
import { refuseOutsideWrites } from './outside-writes.js';

const receiveRoute = /^(\/v1\/queues\/[^/?]+)\/receive(?:\?|$)/;
/** These refuse a session too, but only the caller knows whether repeating them is harmless. */
const sessionlessRoutes = /^\/v1\/(?:batch|free|snapshot|cluster)(?:[/?]|$)/;

/** @type {<T>(api: Api, method: string, path: string, options: RequestOptions) => Promise<T>} */
export async function request(api, method, path, options) {
  if (!path.startsWith('/')) throw new TypeError('the path must start with a slash, as in /v1/status');
  const { timeout } = common(options, 'query', 'headers', 'body', 'wait', 'repeatable', 'guard');
  const write = method !== 'GET' && method !== 'HEAD';
  const headers = Object.fromEntries(
    Object.entries(options.headers ?? {}).map(([name, value]) => [name.toLowerCase(), value]),
  );
  if (write) requireValues(headers);
  else if (options.guard !== undefined) throw new TypeError('a read takes no guard');
  requireValues(options.query ?? {}, method === 'DELETE' ? 'delete' : undefined);
  if (!path.startsWith('/v1/kv/')) requireNestedValues(options.body); // a key's value is the caller's own document
  if (write && sessionlessRoutes.test(path) && !options.repeatable && !headers['idempotency-key']) {
    throw new TypeError('a retry of this route may be applied again: if that is harmless, pass repeatable: true');
  }
  if (write) refuseOutsideWrites(api, operationsOf(path, options));
  const wait = milliseconds('wait', options.wait);
  /** @type {ApiOptions} */
  const call = { ...withoutNulls(options), body: options.body, timeout, wait, write };
  const queuePath = receiveRoute.exec(path)?.[1];
  if (queuePath) Object.assign(call, { repeatable: true, unused: refund.bind(null, api, queuePath) });
  return contentOf(await api.send(method, path, call));
}

/** Returns the operations on keys that a write amounts to. @type {(path: string, options: RequestOptions) => unknown[]} */
function operationsOf(path, { query, body }) {
  const [route = '', parameters] = path.split('?');
  if (route === '/v1/txn') return [{ .../** @type {object} */ (body), op: 'txn' }];
  if (!route.startsWith('/v1/kv/') || query?.touch || new URLSearchParams(parameters).has('touch')) return [];
  return [{ op: 'put', key: unescape(route.slice('/v1/kv/'.length)) }];
}

/** @type {<T>(attempt: Attempt) => T} */
function contentOf({ response, body }) {
  if (body.length === 0 || !response?.headers['content-type']?.startsWith('application/json')) {
    return /** @type {never} */ (body);
  }
  return parse((response.headers['content-encoding'] === 'gzip' ? gunzipSync(body) : body).toString());
}

/**
 * Returns the jobs of a receive that has lost a race. It has no identity, so each attempt takes other jobs.
 * @type {(api: Api, queuePath: string, attempt: Attempt) => void}
 */
function refund(api, queuePath, attempt) {
  /** @type {{jobs?: {id: string, receipt: string}[]}} */
  const { jobs = [] } = contentOf(attempt);
  for (const { id, receipt } of jobs) {
    // A job that is not released waits for its visibility timeout.
    api.send('POST', `${queuePath}/jobs/${segment(id)}/nack`, { body: { receipt, refund: true } }).catch(() => {});
  }
}
