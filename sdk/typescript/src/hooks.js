/** @import { CallInfo } from './types.js' */
/** @import { Call } from './transport.js' */
import { describe, hasCode } from './errors.js';
import { warn } from './options.js';
import { now } from './time.js';

const validTraceparent = /^(?!ff)[\da-f]{2}-(?!0{32})[\da-f]{32}-(?!0{16})[\da-f]{16}-[\da-f]{2}$/;

/** Names a call as the Go client does, without its key. @type {(call: Call) => string} */
function operation({ method, path, label }) {
  if (label) return label;
  const [route = '', query] = path.split('?');
  const [, version, resource, name, part, job] = route.split('/');
  if (resource === 'kv' && name === undefined && method === 'GET') return 'list';
  if (resource === 'kv' && name === undefined && method === 'DELETE') return 'delete_range';
  if (resource === 'kv')
    return method !== 'POST' ? method.toLowerCase() : new URLSearchParams(query).has('add') ? 'add' : 'touch';
  if (resource === 'txn') return resource;
  if (resource === 'indexes' && part === 'query') return part;
  if (resource === 'queues' && method === 'POST' && part === 'receive') return part;
  if (resource === 'queues' && method === 'POST' && part === 'jobs') return job === undefined ? 'enqueue' : 'job';
  return `${method} /${version}${resource ? `/${resource}` : ''}`;
}

/** Runs a hook, whose failure must not change the call. @type {(name: string, hook: () => unknown) => unknown} */
function guarded(name, hook) {
  // Each distinct warning is remembered, so the error's text is only its detail.
  const report = (/** @type {unknown} */ error) => warn(`the hook ${name} has failed`, describe(error));
  try {
    const result = hook();
    if (typeof result === 'object') Promise.resolve(result).catch(report);
    return result;
  } catch (error) {
    return report(error);
  }
}

/**
 * Returns options whose `onError` cannot end the worker, schedule or watch that calls it. If it fails, both errors are printed.
 * @type {<O extends {onError?: (...given: never[]) => unknown}>(options: O) => O}
 */
export function guardOnError(options) {
  const { onError } = options;
  if (onError === undefined) return options;
  if (typeof onError !== 'function') throw new TypeError('onError must be a function');
  const call = (/** @type {never[]} */ ...given) =>
    void Promise.try(onError, ...given).catch((failure) =>
      console.error(`trivet: the hook onError has failed to handle ${describe(given[0])}:`, failure),
    );
  return { ...options, onError: call };
}

/** Adds the hook's header to a call that has none. @type {(call: Call, traceparent: () => unknown) => void} */
export function trace(call, traceparent) {
  const value = guarded('traceparent', traceparent);
  if (typeof value === 'string' && validTraceparent.test(value)) call.headers['traceparent'] ??= value;
}

/**
 * Reports a call that has just begun, once it has settled.
 * @type {(call: Call, result: Promise<unknown>, onCall: (info: CallInfo) => void) => void}
 */
export function observe(call, result, onCall) {
  const start = new Date();
  const began = now();
  const report = (/** @type {CallInfo['error']} */ error, /** @type {unknown} */ response = undefined) =>
    void guarded('onCall', () =>
      onCall({
        op: operation(call),
        index: /^\/v1\/indexes\/([^/?]+)/.exec(call.path)?.[1],
        start,
        duration: now() - began,
        failedAttempts: call.failedAttempts ?? 0,
        examined: Object(response).examined,
        error,
      }),
    );
  result.then(
    (response) => report(undefined, response),
    (error) => report(hasCode(error, 'key_not_found') && /^(get|touch)$/.test(operation(call)) ? undefined : error),
  );
}
