/** @import { Item, Payload, RawItem } from './types.js' */
import { randomUUID } from 'node:crypto';

// Node 20's JSON has no access to a number's text, so large integers pass through it as marked strings.
const mark = randomUUID();
const marked = new RegExp(`"${mark}(-?\\d+)"`, 'g');
const stringOrNumber = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

/** @type {<T>(text: string) => T} */
export function parse(text) {
  if (!/\d{16}/.test(text)) return JSON.parse(text);
  const quoted = text.replace(stringOrNumber, (token) => (/^-?\d{16,}$/.test(token) && !Number.isSafeInteger(Number(token)) ? `"${mark}${token}"` : token));
  if (quoted.length === text.length) return JSON.parse(text);
  return JSON.parse(quoted, (_, value) => (typeof value === 'string' && value.startsWith(mark) ? BigInt(value.slice(mark.length)) : value));
}

/** @param {unknown} document */
export function stringify(document) {
  const text = JSON.stringify(document, (_, value) => {
    if (typeof value === 'number' && !Number.isFinite(value)) throw new TypeError(`${value} has no JSON form`);
    return typeof value === 'bigint' ? `${mark}${value}` : value;
  });
  if (text === undefined) throw new TypeError(`a value of type ${typeof document} has no JSON form`);
  return text.replace(marked, '$1');
}

/** Escapes a path segment, so that no proxy resolves its dots. @param {string} name */
export function segment(name) {
  if (typeof name !== 'string') throw new TypeError(`a key or name must be a string, not ${typeof name}`);
  return encodeURIComponent(name).replace(/^\.\.?$/, (dots) => '%2E'.repeat(dots.length));
}

/** @param {number | undefined} ms */
export const duration = (ms) => (ms === undefined ? undefined : `${Math.ceil(ms)}ms`);

/** @type {<T>(payload: Payload) => T} */
export function valueOf({ json, value, value64 }) {
  return /** @type {never} */ (json !== undefined ? json : Buffer.from(value64 ?? value ?? '', value64 ? 'base64' : 'utf8'));
}

/** @param {{key?: string, key64?: string}} raw */
export const keyOf = ({ key = '', key64 }) => (key64 ? { key: Buffer.from(key64, 'base64').toString(), key64 } : { key });

/** @type {<T>(raw: RawItem) => Item<T>} */
export const itemOf = (raw) => ({
  ...keyOf(raw), value: valueOf(raw), version: raw.version, createRevision: raw.create_revision, modRevision: raw.mod_revision,
});
