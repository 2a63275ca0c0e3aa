// Applies a transaction's steps to one key as the member will, so that `tx.get` can return their result.
/** @import { Integer, Op, Problem } from './types.js' */
/** @import { Read } from './tx-state.js' */
/** @typedef {{delta: Integer, min?: Integer, max?: Integer}} Addition */
/** @typedef {Record<string, unknown>} Members They have no prototype, so that any name is an ordinary one. */
import { isUtf8 } from 'node:buffer';
import { hasInexactNumber, parse, parseNumbersAsText, stringify } from './encoding.js';
import { TrivetError } from './errors.js';

/** Reports whether a step sets its key's value regardless of the earlier one. @type {(op: Op) => boolean} */
export const replacesValue = (op) => op.op === 'put' || op.op === 'delete';

/**
 * Returns what a get finds after the steps, or throws the error of the first that fails. If they write, the item's
 * version and revisions are 0. Without `stored`, the steps before the first that replaces the value are skipped.
 * @type {(key: string, stored: Read | undefined, steps: Op[]) => Read}
 */
export function replay(key, stored, steps) {
  let read = stored;
  for (const op of steps) {
    if (op.op === 'put') {
      if (op.if_none_match && read?.raw) throw keyExists(key);
      read = readOfBytes(key, op.value64 ?? '');
    } else if (op.op === 'delete') read = {};
    else if (!read) continue;
    else if (op.op === 'add') read = readOfText(key, addToCounter(key, read, op));
    else if (!read.raw) throw failure(key, 'key_not_found', 'the key does not exist', { status: 404 });
    else if (op.op === 'patch') read = readOfText(key, patchDocument(key, read, op));
  }
  return read ?? {};
}

/** @type {(key: string, code: string, detail: string, fields?: Partial<Problem>) => TrivetError} */
const failure = (key, code, detail, fields) =>
  new TrivetError({ code, status: 409, key, detail: `key ${JSON.stringify(key)}: ${detail}`, ...fields });

/** Returns the error of an insert. @type {(key: string, problem?: Problem) => TrivetError} */
export const keyExists = (key, problem) =>
  failure(key, 'key_exists', 'the key already exists', { status: 412, operation: problem?.operation });

/** A number as it was written. A double would round it, or take 1.0 for an integer. */
class Digits {
  /** @param {string} text */
  constructor(text) {
    this.text = text;
  }
}

/** Copies parsed JSON into `Members`, arrays and `Digits`. @type {(value: unknown, texts?: unknown) => unknown} */
function exact(value, texts) {
  if (typeof value === 'number' || typeof value === 'bigint') return new Digits(String(texts ?? value));
  if (typeof value !== 'object' || value === null) return value;
  const copy = Array.isArray(value) ? [] : Object.create(null);
  for (const [name, each] of Object.entries(value)) copy[name] = exact(each, texts && Object(texts)[name]);
  return copy;
}

/** @type {(value: unknown) => value is Members} */
const isObject = (value) => typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === null;

/** @type {(key: string, read: Read, addition: Addition) => string} */
function addToCounter(key, { raw, texts }, addition) {
  const old = raw ? integerOf(exact(raw.json, texts)) : 0n;
  if (old === undefined || texts === '-0') {
    throw failure(key, 'not_a_number', "the key's value is not the decimal text of a 64-bit integer");
  }
  return boundedSum(key, old, addition);
}

/** @type {(key: string, read: Read, op: Op & {op: 'patch'}) => string} */
function patchDocument(key, { raw, texts }, { json, add = [] }) {
  if (raw?.json === undefined) throw failure(key, 'not_a_document', "the key's value is not valid JSON");
  let document = exact(raw.json, texts);
  if (json && document !== null && !isObject(document)) {
    throw failure(key, 'not_a_document', "the key's value is not a JSON object, so a patch would replace it");
  }
  if (json) document = merge(document, exact(json));
  for (const addition of add) addToField(key, document, addition);
  return stringify(document, (_holder, _name, value) => (value instanceof Digits ? value.text : undefined));
}

/** Follows RFC 7396, and changes the target in place. @type {(target: unknown, patch: unknown) => unknown} */
function merge(target, patch) {
  if (!isObject(patch)) return patch;
  const members = isObject(target) ? target : Object.create(null);
  for (const [name, value] of Object.entries(patch)) {
    if (value === null) delete members[name];
    else members[name] = merge(members[name], value);
  }
  return members;
}

/** @type {(key: string, document: unknown, addition: Addition & {field: string}) => void} */
function addToField(key, document, addition) {
  const field = `field ${JSON.stringify(addition.field)}`;
  if (!/^\/(?:[^~]|~[01])*$/.test(addition.field)) {
    throw failure(key, 'bad_request', `${field} is not a JSON Pointer such as "/price"`, { status: 400 });
  }
  const path = addition.field.split('/').map((name) => name.replaceAll('~1', '/').replaceAll('~0', '~'));
  const name = path.at(-1) ?? '';
  const parent = path.slice(1, -1).reduce((value, step) => (isObject(value) ? value[step] : undefined), document);
  if (!isObject(parent)) throw failure(key, 'not_a_number', `the parent of ${field} is missing or is not an object`);
  const old = (parent[name] ?? null) === null ? 0n : integerOf(parent[name]);
  if (old === undefined) throw failure(key, 'not_a_number', `${field} is not a 64-bit integer`);
  parent[name] = new Digits(boundedSum(key, old, addition, `${field}: `));
}

/** @param {bigint} n */
const fits64Bits = (n) => BigInt.asIntN(64, n) === n;

/** @param {unknown} value */
function integerOf(value) {
  if (!(value instanceof Digits) || !/^-?\d+$/.test(value.text)) return undefined;
  return fits64Bits(BigInt(value.text)) ? BigInt(value.text) : undefined;
}

/** A bound restricts only the additions that move toward it. @type {(key: string, old: bigint, addition: Addition, subject?: string) => string} */
function boundedSum(key, old, { delta, min, max }, subject = '') {
  const sum = old + BigInt(delta);
  const addition = `${subject}${old}${sum < old ? '' : '+'}${BigInt(delta)}`;
  if (!fits64Bits(sum)) throw failure(key, 'overflow', `${addition} is out of the range of a 64-bit integer`);
  const passed = (/** @type {string} */ bound) =>
    failure(key, 'out_of_bounds', `${addition} is ${bound}`, { value: parse(String(old)) });
  if (sum < old && min !== undefined && sum < BigInt(min)) throw passed(`below the minimum of ${min}`);
  if (sum > old && max !== undefined && sum > BigInt(max)) throw passed(`above the maximum of ${max}`);
  return String(sum);
}

/** @param {string} key */
const uncommitted = (key) => ({ status: 200, key, version: 0, create_revision: 0, mod_revision: 0 });

/** @type {(key: string, text: string) => Read} */
const readOfText = (key, text) => ({
  raw: { ...uncommitted(key), json: parse(text) },
  texts: hasInexactNumber(`[${text}]`) ? parseNumbersAsText(text) : undefined,
});

/** @type {(key: string, value64: string) => Read} */
function readOfBytes(key, value64) {
  const bytes = Buffer.from(value64, 'base64');
  try {
    return readOfText(key, isUtf8(bytes) ? bytes.toString() : '');
  } catch {
    return { raw: { ...uncommitted(key), value64 } };
  }
}
