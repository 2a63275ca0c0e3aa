/** @import { ApiOptions } from './api.js' */
/** @import { ConditionOptions, ReadOptions } from './types.js' */
import { isPromise } from 'node:util/types';
import { checkTypes } from './arguments.js';
import { requireValues } from './conditions.js';
import { milliseconds } from './duration.js';
import { TrivetError } from './errors.js';

/** @type {Set<string>} */
const warned = new Set();

/** Reports a problem once, where there is no call to fail. @type {(message: string, detail?: string) => void} */
export function warn(message, detail) {
  if (!warned.has(message)) process.emitWarning(message, { type: 'TrivetWarning', detail });
  warned.add(message);
}

/** Refuses anything but an object with known fields. @type {(what: string, fields: unknown, ...known: string[]) => void} */
export function refuseUnknown(what, fields, ...known) {
  if (typeof fields !== 'object' || fields === null) throw new TypeError(`${what} must be an object, not ${fields === null ? null : typeof fields}`);
  // These show no fields, so a call would ignore the conditions that they hold.
  if (isPromise(fields)) throw new TypeError(`${what} must be an object, not a promise: await it`);
  if (Symbol.iterator in fields) throw new TypeError(`${what} must be an object with fields, not a collection`);
  for (const name of Object.keys(fields)) {
    if (!known.includes(name)) throw new TypeError(`unknown field ${name} in ${what}: the fields are ${known.join(', ')}`);
  }
}

/** Returns options without their nulls, so that the defaults apply. @type {<T extends object>(options: T) => T} */
export function withoutNulls(options) {
  if (!Object.values(options).includes(null)) return options;
  return /** @type {never} */ (Object.fromEntries(Object.entries(options).filter(([, value]) => value !== null)));
}

/** Checks a call's options, and returns those that any request can have. @type {(options: ConditionOptions, ...own: string[]) => ApiOptions} */
export function common(options, ...own) {
  refuseUnknown('the options', options, ...own, 'timeout', 'signal');
  requireValues(options);
  checkTypes(options);
  const { timeout, signal, guard } = withoutNulls(options);
  return { timeout: milliseconds('timeout', timeout), signal, guard };
}

/** Is `common` for a read that may be bounded. @type {(options: ReadOptions, ...own: string[]) => ApiOptions} */
export function forRead(options, ...own) {
  const request = common(options, ...own, 'maxStaleness'), bound = milliseconds('maxStaleness', options.maxStaleness);
  if (bound === undefined) return request;
  if (!(bound > 0 && bound < Infinity)) throw new RangeError('maxStaleness must be positive and finite: for a linearizable read, omit it');
  // Rounding down keeps the read within its bound. Less than a millisecond makes it linearizable.
  request.maxStaleness = Math.floor(bound);
  return request;
}

/** @type {(revision: number) => Record<string, string>} */
export const revisionHeader = (revision) => (revision === 0 ? { 'if-none-match': '*' } : { 'if-match': `"${revision}"` });

/**
 * Is `common` for a single write, which may carry the caller's idempotency key instead of using a session.
 * @type {(options: ConditionOptions, ...own: string[]) => ApiOptions}
 */
export function forWrite(options, ...own) {
  const request = common(options, ...own, 'guard', 'idempotencyKey');
  if (options.ifRevision !== undefined) request.headers = revisionHeader(options.ifRevision);
  const key = options.idempotencyKey ?? '';
  if (typeof key !== 'string') throw new TypeError(`the idempotency key must be a string, not ${typeof key}`);
  if (!key) return request;
  // Services pass on the header unchecked. HTTP would trim a blank key, and leave the write's retries without an identity.
  if (!/^[!-~]{1,128}$/.test(key)) throw new TrivetError({ code: 'bad_request', detail: 'an idempotency key must have 1 to 128 visible ASCII characters' });
  return { ...request, headers: { ...request.headers, 'idempotency-key': key } };
}
