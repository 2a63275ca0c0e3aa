// Finds the keys that an operation may write, and those that a page covers.
/**
 * @typedef {[string, string]} KeyRange A start and an exclusive end. Each character is one byte, so that the bounds
 *   compare as keys do.
 */

/** Follows every byte. */
const last = '\u0100';
const changes = ['put', 'delete', 'patch', 'add'];
const writes = [...changes, 'touch'];

/** @type {(a: KeyRange, b: KeyRange) => boolean} */
export const overlap = (a, b) => a[0] < b[1] && b[0] < a[1];

/** Returns the range of one key. @type {(key: string) => KeyRange} */
export function rangeOf(key) {
  const bytes = Buffer.from(key).toString('latin1');
  return [bytes, `${bytes}\0`];
}

/** Returns a bound as text. @param {string} bound */
export const textOf = (bound) => Buffer.from(bound, 'latin1').toString();

/** Returns the ranges that an operation may write. @type {(op: unknown) => KeyRange[]} */
export const writtenBy = (op) => rangesOf(op, writes);

/** Is `writtenBy` without touches, which normally keep a key's revision. @type {(op: unknown) => KeyRange[]} */
export const changedBy = (op) => rangesOf(op, changes);

/** Is `writtenBy` with the keys that the operation requires. @type {(op: unknown) => KeyRange[]} */
export const usedBy = (op) => rangesOf(op, [...writes, 'require']);

/** @type {(op: unknown, kinds: string[]) => KeyRange[]} */
function rangesOf(op, kinds) {
  const fields = /** @type {Record<string, unknown>} */ (op ?? {});
  if (fields.op === 'txn') return [fields.then, fields.else].flat().flatMap((each) => rangesOf(each, kinds));
  if (typeof fields.queue === 'string') return writtenBy({ op: 'delete', prefix: `queues/${fields.queue}/` });
  if (!kinds.includes(String(fields.op))) return [];
  const [key, prefix, start, end] = ['key', 'prefix', 'start', 'end'].map((name) => {
    const [text, base64] = [fields[name], fields[`${name}64`]];
    if (typeof text === 'string') return Buffer.from(text).toString('latin1');
    return typeof base64 === 'string' ? Buffer.from(base64, 'base64').toString('latin1') : undefined;
  });
  if (key !== undefined) return [[key, `${key}\0`]];
  return [prefix === undefined ? [start ?? '', end || last] : [prefix, prefix + last]];
}

/**
 * Returns the range of a page's check, which for a query is the prefix of its index. A check is the protobuf message
 * `Compare`, which starts with the range as its field 2.
 * @type {(check: string) => KeyRange}
 */
export function coveredBy(check) {
  const [range] = field(Buffer.from(check, 'base64url').toString('latin1'), 2);
  const [start, rest] = field(range, 1);
  return [start, field(rest, 2)[0] || last];
}

/**
 * Returns the bytes of a message's first field if it has this number, and the rest of the message.
 * @type {(message: string, number: number) => [string, string]}
 */
function field(message, number) {
  if (message.charCodeAt(0) !== number * 8 + 2) return ['', message];
  let [at, length] = [1, 0];
  do length += (message.charCodeAt(at) & 127) << (7 * (at - 1));
  while (message.charCodeAt(at++) > 127);
  return [message.slice(at, at + length), message.slice(at + length)];
}
