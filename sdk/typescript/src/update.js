/** @import { Api } from './api.js' */
/** @import { NumberText } from './encoding.js' */
/** @import { RawItem, UpdateOptions } from './types.js' */
import { duration, encodeValue, parse, parseNumbersAsText, valueOf } from './encoding.js';
import { hasCode, orMissing } from './errors.js';
import { common } from './options.js';
import { now, pause } from './time.js';

/** @type {<T>(api: Api, path: string, change: (value: T | undefined) => T | Promise<T>, options: UpdateOptions) => Promise<T>} */
export async function update(api, path, change, options) {
  const { timeout = api.transport.config.timeout, signal, guard, headers } = common(options, 'ttl'), deadline = now() + timeout;
  if (headers) throw new TypeError('update takes no ifRevision');
  for (let conflicts = 0; ; conflicts++) {
    const turn = await api.turns.take([path], deadline, signal), began = now();
    let conflict;
    try {
      const text = (await api.send('GET', path, { query: { values: 'json' }, timeout: deadline - began, signal }).catch(orMissing))?.body.toString();
      const item = text === undefined ? undefined : /** @type {RawItem} */ (parse(text));
      const numberText = text === undefined ? undefined : originalNumbers(item?.json, /** @type {RawItem} */ (parseNumbersAsText(text)).json);
      const value = await turn.run(() => change(item && valueOf(item)));
      if (value === undefined) throw new TypeError('the function of an update must return the new value');
      conflict = await api.send('PUT', path, {
        ...common({ timeout: deadline - now(), signal, guard, ifRevision: item?.mod_revision ?? 0 }),
        query: item ? { keep_lease: true } : { ttl: duration(options.ttl) }, body: encodeValue(value, numberText),
      }).then(() => undefined, (error) => { if (!hasCode(error, 'precondition_failed')) throw error; return error; });
      if (!conflict) return value;
    } finally {
      turn.end();
    }
    const backoff = Math.random() * Math.min(10 * 2 ** conflicts, 1000), round = now() - began;
    if (now() + backoff + round >= deadline) throw conflict;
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
