/** @import { Api } from './api.js' */
/** @import { NumberText } from './encoding.js' */
/** @import { Turn } from './turns.js' */
/** @import { RawItem, TxnResult, UpdateOptions } from './types.js' */
import { duration, encodeValue, parse, parseNumbersAsText, segment, valueOf } from './encoding.js';
import { hasCode, orMissing, TrivetError } from './errors.js';
import { common } from './options.js';
import { now, pause } from './time.js';

const query = { values: 'json' };

/** @type {<T>(api: Api, key: string, change: (value: T | undefined) => T | Promise<T>, options: UpdateOptions) => Promise<T>} */
export function update(api, key, change, options) {
  const path = `/v1/kv/${segment(key)}`, { signal, guard } = common(options, 'ttl');
  return retryConflicts(api, [key], options, async (turn, left) => {
    const text = (await api.send('GET', path, { query, timeout: left(), signal }).catch(orMissing))?.body.toString();
    const item = text === undefined ? undefined : /** @type {RawItem} */ (parse(text));
    const numberText = text === undefined ? undefined : originalNumbers(item?.json, /** @type {RawItem} */ (parseNumbersAsText(text)).json);
    const value = await turn.run(() => change(item && valueOf(item)));
    if (value === undefined) throw new TypeError('the function of an update must return the new value');
    return api.send('PUT', path, {
      ...common({ timeout: left(), signal, guard, ifRevision: item?.mod_revision ?? 0 }),
      query: item ? { keep_lease: true } : { ttl: duration(options.ttl) }, body: encodeValue(value, numberText),
    }).then(() => ({ value }), (error) => { if (hasCode(error, 'precondition_failed')) return { conflict: error }; throw error; });
  });
}

/** @type {<T>(api: Api, keys: readonly string[], change: (values: (T | undefined)[]) => T[] | Promise<T[]>, options: UpdateOptions) => Promise<T[]>} */
export function updateMany(api, given, change, options) {
  if (!Array.isArray(given) || given.some((key) => typeof key !== 'string')) throw new TypeError('the keys must be an array of strings');
  const keys = /** @type {string[]} */ ([...given]), { signal, guard } = common(options, 'ttl');
  if (new Set(keys).size < keys.length) throw new TypeError('the keys of an update must be distinct');
  return retryConflicts(api, keys, options, async (turn, left) => {
    const read = { then: keys.map((key) => ({ op: 'get', key })) };
    const text = (await api.send('POST', '/v1/txn', { query, body: read, repeatable: true, timeout: left(), signal })).body.toString();
    const texts = /** @type {TxnResult} */ (parseNumbersAsText(text)).results;
    const items = /** @type {TxnResult} */ (parse(text)).results.map((result, i) => {
      if (result.status === 404) return undefined;
      const value = valueOf(/** @type {RawItem} */ (result)), numberText = originalNumbers(result.json, texts[i]?.json);
      // The function may change the value in place.
      return { value, numberText, before: base64(value, numberText), revision: result.mod_revision };
    });
    const values = await turn.run(() => change(items.map((item) => /** @type {never} */ (item?.value))));
    if (!Array.isArray(values) || values.length !== keys.length || values.includes(/** @type {never} */ (undefined))) {
      throw new TypeError('the function of an update must return an array with the new value of each key');
    }
    const then = keys.flatMap((key, i) => {
      const item = items[i], value64 = base64(values[i], item?.numberText);
      return value64 === item?.before ? [] : [{ op: 'put', key, value64, ...(item ? { keep_lease: true } : { ttl: duration(options.ttl) }) }];
    });
    const unchanged = keys.map((key, i) => ({ key, target: 'mod_revision', op: '==', number: items[i]?.revision ?? 0 }));
    /** @type {TxnResult} */
    const { succeeded } = await api.json('POST', '/v1/txn', { body: { if: unchanged, then }, timeout: left(), signal, guard });
    return succeeded ? { value: values } : { conflict: new TrivetError({ code: 'precondition_failed', detail: 'other writes changed the keys of the update until its timeout' }) };
  });
}

/** @type {(value: unknown, numberText?: NumberText) => string} */
const base64 = (value, numberText) => Buffer.from(encodeValue(value, numberText)).toString('base64');

/**
 * Repeats an attempt, each time in its turn, until it has no conflict or too little time is left.
 * @template T
 * @param {Api} api
 * @param {string[]} keys
 * @param {UpdateOptions} options
 * @param {(turn: Turn, left: () => number) => Promise<{value: T} | {conflict: unknown}>} attempt
 * @returns {Promise<T>}
 */
async function retryConflicts(api, keys, options, attempt) {
  const { timeout = api.transport.config.timeout, signal, headers } = common(options, 'ttl'), deadline = now() + timeout;
  if (headers) throw new TypeError('update takes no ifRevision');
  for (let conflicts = 0; ; conflicts++) {
    const turn = await api.turns.take(keys, deadline, signal), began = now();
    const result = await attempt(turn, () => deadline - now()).finally(turn.end);
    if ('value' in result) return result.value;
    const backoff = Math.random() * Math.min(10 * 2 ** conflicts, 1000), round = now() - began;
    if (now() + backoff + round >= deadline) throw result.conflict;
    await pause(backoff, signal);
  }
}

/**
 * Remembers how a document's numbers were written, since a double rounds 0.10000000000000000001 and shortens 1.0.
 * A number keeps its text if it has the same value in the same object, at the same path, or at that path with other array indexes.
 * @param {unknown} document
 * @param {unknown} texts the same document, with strings for its numbers
 * @returns {NumberText}
 */
function originalNumbers(document, texts) {
  /** @type {Map<object, Record<string, unknown>>} */
  const byObject = new Map();
  /** @type {Map<string, string>} */
  const byPath = new Map();
  const anyIndex = (/** @type {string} */ path) => path.replace(/\n\d+/g, '\n');
  /** @type {(value: unknown, text: unknown, path: string) => void} */
  const visit = (value, text, path) => {
    if (typeof value === 'number') byPath.set(`${path}=${value}`, String(text)).set(`${anyIndex(path)}=${value}`, String(text));
    if (typeof value !== 'object' || value === null) return;
    const fields = /** @type {Record<string, unknown>} */ (text), children = Object.entries(value);
    if (!Array.isArray(value)) byObject.set(value, Object.fromEntries(children.map(([name, child]) => [name, typeof child === 'number' && fields[name]])));
    for (const [name, child] of children) visit(child, fields[name], path + step(value, name));
  };
  visit(document, texts, step({}, ''));

  /** The paths of the new document's objects. @type {Map<unknown, string>} */
  const paths = new Map();
  return (holder, name, value) => {
    const path = (paths.get(holder) ?? '') + step(holder, name);
    if (typeof value === 'object') paths.set(value, path);
    if (typeof value !== 'number') return undefined;
    const own = byObject.get(holder)?.[name];
    return typeof own === 'string' && Number(own) === value ? own : byPath.get(`${path}=${value}`) ?? byPath.get(`${anyIndex(path)}=${value}`);
  };
}

/** @type {(holder: object, name: string) => string} */
const step = (holder, name) => `\n${Array.isArray(holder) ? name : JSON.stringify(name)}`;
