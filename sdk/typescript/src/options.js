/** @import { ConditionOptions, RequestOptions } from './types.js' */
import { TrivetError } from './errors.js';

/** @type {Set<string>} */
const warned = new Set();

/** Reports a mistake once, where throwing would stop programs that earlier releases ran. @type {(message: string, detail?: string) => void} */
export function warn(message, detail) {
  if (!warned.has(message)) process.emitWarning(message, { type: 'TrivetWarning', detail });
  warned.add(message);
}

/** @type {(call: string, options: unknown) => void} */
export function warnUnlessObject(call, options) {
  if (options && typeof options !== 'object') warn(`${call} ignores a ${typeof options} in place of its options: pass an object with named fields`);
}

/** Warns of the options that a call does not use. @type {(call: string, options: object, ...known: string[]) => void} */
export function warnOfUnknown(call, options, ...known) {
  if (typeof options !== 'object') return warnUnlessObject(call, options);
  for (const name of Object.keys(options)) if (!known.includes(name)) warn(`${call} ignores the unknown option ${name}`);
}

/** Null is passed on for these. Leaving it out would remove a bound or a condition, which the cluster refuses, or limit a worker's attempts. */
const strict = /^(add|min|max|ifRevision|if[-_].*|maxAttempts)$/i;

/** Reports whether an option, parameter or header is set. Null means absent, as in the HTTP API. @type {(name: string, value: unknown) => boolean} */
export const given = (name, value) => value !== undefined && (value !== null || strict.test(name));

/** Returns options without their nulls, so that the defaults apply. @type {<T extends object>(options: T) => T} */
export function withoutNulls(options) {
  if (!Object.values(options).includes(null)) return options;
  return /** @type {never} */ (Object.fromEntries(Object.entries(options).filter(([name, value]) => given(name, value))));
}

const shared = ['timeout', 'signal', 'guard', 'ifRevision'];

/** Keeps the options that all calls share, and rejects unknown ones. @type {(options: ConditionOptions, ...own: string[]) => RequestOptions} */
export function common(options, ...own) {
  warnUnlessObject('a call', options);
  for (const name of Object.keys(options)) if (!shared.includes(name) && !own.includes(name)) throw new TypeError(`unknown option ${name}`);
  const { timeout, signal, guard, ifRevision } = withoutNulls(options);
  if (ifRevision === undefined) return { timeout, signal, guard };
  return { timeout, signal, guard, headers: ifRevision === 0 ? { 'if-none-match': '*' } : { 'if-match': `"${ifRevision}"` } };
}

/**
 * Is `common` for a single write, which may carry the caller's idempotency key instead of using a session.
 * @type {(options: ConditionOptions, ...own: string[]) => RequestOptions}
 */
export function forWrite(options, ...own) {
  const request = common(options, 'idempotencyKey', ...own);
  if (options.ifRevision === undefined && Object.hasOwn(options, 'ifRevision')) {
    warn('ifRevision is undefined, so the write has no condition: to require a missing key, write item?.modRevision ?? 0');
  }
  const key = options.idempotencyKey ?? '';
  if (typeof key !== 'string') throw new TypeError(`the idempotency key must be a string, not ${typeof key}`);
  if (!key) return request;
  // Services pass on the header unchecked. HTTP would trim a blank key, and leave the write's retries without an identity.
  if (!/^[!-~]{1,128}$/.test(key)) throw new TrivetError({ code: 'bad_request', detail: 'an idempotency key must have 1 to 128 visible ASCII characters' });
  return { ...request, headers: { ...request.headers, 'idempotency-key': key } };
}
