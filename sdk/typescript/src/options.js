/** @import { ConditionOptions, RequestOptions } from './types.js' */
import { inspect } from 'node:util';

/** @type {Set<string>} */
const warned = new Set();

/** Reports a mistake once, where throwing would stop programs that earlier releases ran. @param {string} message */
function warn(message) {
  if (!warned.has(message)) process.emitWarning(message, 'TrivetWarning');
  warned.add(message);
}

/** @param {unknown} options */
export function requireObject(options) {
  if (typeof options !== 'object') throw new TypeError(`options must be an object with named fields, not ${inspect(options)}`);
}

/** Warns of the options that a call does not use. @type {(call: string, options: object, ...known: string[]) => void} */
export function warnOfUnknown(call, options, ...known) {
  requireObject(options);
  for (const name of Object.keys(options)) if (!known.includes(name)) warn(`${call} ignores the unknown option ${name}`);
}

const shared = ['timeout', 'signal', 'guard', 'ifRevision'];

/** Keeps the options that all calls share, and rejects unknown ones. @type {(options: ConditionOptions, ...own: string[]) => RequestOptions} */
export function common(options, ...own) {
  // `keys.map(get)` passes an index, which loses nothing. A number after a put's value was meant as its TTL.
  if (options && own.length > 0) requireObject(options);
  else if (options && typeof options !== 'object') warn(`a ${typeof options} in place of the options is ignored`);
  for (const name of Object.keys(options)) if (!shared.includes(name) && !own.includes(name)) throw new TypeError(`unknown option ${name}`);
  const { timeout, signal, guard, ifRevision } = options;
  if (ifRevision === undefined) return { timeout, signal, guard };
  return { timeout, signal, guard, headers: ifRevision === 0 ? { 'if-none-match': '*' } : { 'if-match': `"${ifRevision}"` } };
}
