/** @import { Duration, Item, Op, Payload, RawItem, Txn } from './types.js' */
/** @typedef {(holder: object, name: string, value: unknown) => string | undefined} NumberText Sees each value, parents first, and may give a number its text. */
import { types } from 'node:util';
import { requireNestedValues } from './conditions.js';
import { milliseconds } from './duration.js';

/** The cluster treats a deeper document as bytes. */
const maxDepth = 32;

/** @typedef {(name: string, value: unknown, context: {source: string}) => unknown} Reviver */
/** The compiler's library lacks the access to source text. */
const json = /** @type {{parse: (text: string, reviver: Reviver) => never, rawJSON: (text: string) => object}} */ (/** @type {unknown} */ (JSON));

/**
 * Matches the start of every integer beyond 2^53, but hardly any lease ID, fraction or digits within a string. It begins
 * with digits that are spelled out, and only then looks behind them, because V8 can then skip most of a text.
 */
const largeInteger = /\d\d\d\d\d\d\d\d\d{8}(?<=(?:^|[\s:,[])-?\d{16})(?:\d|(?<=9\d{15}))/;

/** @type {<T>(text: string) => T} */
export function parse(text) {
  if (!largeInteger.test(text)) return JSON.parse(text);
  return json.parse(text, (_, value, { source }) => (typeof value === 'number' && !Number.isSafeInteger(value) && /^-?\d+$/.test(source) ? BigInt(source) : value));
}

/** @type {(text: string) => unknown} */
export const parseNumbersAsText = (text) => json.parse(text, (_, value, { source }) => (typeof value === 'number' ? source : value));

/** Reports whether an object may have a number that JSON.stringify would write differently, such as 1.0. @param {string} text */
export const hasInexactNumber = (text) => (text.match(/[\s:,[]-?(?:\d+[.eE][\d.eE+-]+|\d{16,})(?=[\s,\]}])|-0(?=[\s,\]}])/g) ?? [])
  .some((found) => found === '-0' || String(Number(found.slice(1))) !== found.slice(1));

/** Refuses an object whose contents JSON.stringify would drop, such as a Set. @param {object} value */
function checkObject(value) {
  const type = Object.prototype.toString.call(value).slice(8, -1);
  if (type === 'Object' || type === 'Array' || types.isBoxedPrimitive(value)) return;
  if (Object.keys(value).length === 0 || Symbol.iterator in value) throw new TypeError(`a value of type ${type} has no JSON form: convert it to an array, an object or a string`);
}

/** Reports whether JSON.stringify needs no help with a value, which makes it several times faster. @type {(value: unknown, depth: number) => boolean} */
function isPlain(value, depth) {
  if (typeof value !== 'object') return typeof value === 'string' || typeof value === 'boolean' || value === undefined || Number.isFinite(value);
  if (value === null) return true;
  if (depth === maxDepth || 'toJSON' in value) return false;
  if (Array.isArray(value)) return value.every((each) => isPlain(each, depth + 1));
  if (Object.getPrototypeOf(value) !== Object.prototype) return false;
  for (const name in value) if (!isPlain(/** @type {Record<string, unknown>} */ (value)[name], depth + 1)) return false;
  return true;
}

/** @type {(document: unknown, numberText?: NumberText) => string | undefined} */
const stringifyPlain = (document, numberText) => (!numberText && isPlain(document, 0) ? JSON.stringify(document) : undefined);

/** @type {(document: unknown, numberText?: NumberText) => string} */
export const stringify = (document, numberText) => stringifyPlain(document, numberText) ?? stringifyAny(document, numberText);

/** @type {(document: unknown, numberText?: NumberText) => string} */
function stringifyAny(document, numberText) {
  const text = JSON.stringify(document, function (name, value) {
    const exact = typeof value === 'bigint' ? String(value) : numberText?.(this, name, value);
    if (exact !== undefined) return json.rawJSON(exact);
    if (typeof value === 'number' && !Number.isFinite(value)) throw new TypeError(`${value} has no JSON form`);
    if (value === null && types.isDate(this[name])) throw new TypeError('an invalid Date has no JSON form');
    if (typeof value === 'object' && Error.isError(value)) return { ...value, name: value.name, message: value.message };
    if (value !== null && typeof value === 'object') checkObject(value);
    return value;
  });
  if (text === undefined) throw new TypeError(`a value of type ${typeof document} has no JSON form`);
  return text;
}

/** Returns the bytes of a binary value. It avoids `instanceof`, which fails across Jest's contexts. @type {(value: unknown) => Uint8Array | undefined} */
export function bytesOf(value) {
  if (ArrayBuffer.isView(value)) return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
  return types.isAnyArrayBuffer(value) ? new Uint8Array(value) : undefined;
}

/**
 * Returns the body of a put. A put accepts any bytes, so this refuses the JSON that the cluster would not read as a document.
 * @type {(value: unknown, numberText?: NumberText) => Uint8Array | string}
 */
export function encodeValue(value, numberText) {
  const plain = stringifyPlain(value, numberText);
  if (plain && !plain.includes('\\ud')) return plain;
  const bytes = bytesOf(value);
  if (bytes) return Buffer.from(bytes); // a copy, because a retry must send the same bytes
  const text = stringifyAny(value, numberText);
  for (let i = 0, depth = 0, quoted = false; i < text.length; i++) {
    const char = text[i];
    if (char === '"') quoted = !quoted;
    else if (char === '\\') {
      // JSON.stringify escapes only the surrogates that lack their other half.
      if (text.startsWith('ud', ++i)) throw new TypeError('a string has half of a surrogate pair, as after a cut through an emoji: use toWellFormed()');
    } else if (quoted) continue;
    else if (char === '}' || char === ']') depth--;
    else if ((char === '{' || char === '[') && ++depth > maxDepth) throw new TypeError(`the value is nested more than ${maxDepth} levels deep`);
  }
  return text;
}

/** Escapes a path segment, so that no proxy resolves its dots. @param {string} name */
export function segment(name) {
  if (typeof name !== 'string') throw new TypeError(`a key or name must be a string, not ${typeof name}`);
  return name === '.' || name === '..' ? '%2E'.repeat(name.length) : encodeURIComponent(name);
}

/** Returns an option's value as the API expects it. @type {(value: Duration | null | undefined, option?: string) => string | undefined} */
export function duration(value, option = 'ttl') {
  const ms = milliseconds(option, value);
  if (ms === Infinity || ms === -Infinity) throw new RangeError(`${option} must be a finite number of milliseconds`);
  return ms === undefined ? undefined : `${Math.ceil(ms)}ms`;
}

/** Checks a transaction or one of its operations, and returns it as the API expects it. @type {<T extends Txn | Op>(part: T) => T} */
export function encodeTxn(part) {
  requireNestedValues(part);
  return withDurations(part);
}

/** Converts durations to the API's strings. @type {<T extends Txn | Op>(part: T) => T} */
function withDurations(part) {
  if (typeof part !== 'object' || part === null || 'toJSON' in part) return part;
  const converted = /** @type {Record<string, unknown>} */ ({ ...part });
  for (const [name, value] of Object.entries(converted)) {
    if (name === 'ttl' || name === 'delay' || name === 'visibility') converted[name] = duration(/** @type {Duration} */ (value), name);
    if (Array.isArray(value) && (name === 'then' || name === 'else')) converted[name] = value.map(withDurations);
  }
  return /** @type {never} */ (converted);
}

/** @type {<T>(payload: Payload) => T} */
export function valueOf({ json, value, value64 }) {
  return /** @type {never} */ (json !== undefined ? json : Buffer.from(value64 ?? value ?? '', value64 ? 'base64' : 'utf8'));
}

/** @param {{key?: string, key64?: string}} raw */
export const keyOf = ({ key = '', key64 }) => (key64 ? { key: Buffer.from(key64, 'base64').toString(), key64 } : { key });

/** @type {<T>(raw: RawItem) => Item<T>} */
export const itemOf = (raw) => Object.assign(keyOf(raw), {
  value: /** @type {never} */ (valueOf(raw)), version: raw.version, createRevision: raw.create_revision, modRevision: raw.mod_revision,
}, raw.evictable && { evictable: true });
