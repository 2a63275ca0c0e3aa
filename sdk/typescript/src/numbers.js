/** @import { NumberText } from './encoding.js' */

/**
 * Remembers how a document's numbers were written, since a double rounds 0.10000000000000000001 and shortens 1.0.
 * A number keeps its text if it has the same value in the same object, at the same path, or at that path with other array indexes.
 * @param {unknown} document
 * @param {unknown} texts the same document, with strings for its numbers
 * @returns {NumberText}
 */
export function originalNumbers(document, texts) {
  /** @type {Map<object, Record<string, unknown>>} */
  const byObject = new Map();
  /** @type {Map<string, string>} */
  const byPath = new Map();
  const anyIndex = (/** @type {string} */ path) => path.replace(/\n\d+/g, '\n');
  /** @type {(value: unknown, text: unknown, path: string) => void} */
  const visit = (value, text, path) => {
    if (typeof value === 'number')
      byPath.set(`${path}=${value}`, String(text)).set(`${anyIndex(path)}=${value}`, String(text));
    if (typeof value !== 'object' || value === null) return;
    const fields = /** @type {Record<string, unknown>} */ (text),
      children = Object.entries(value);
    if (!Array.isArray(value))
      byObject.set(
        value,
        Object.fromEntries(children.map(([name, child]) => [name, typeof child === 'number' && fields[name]])),
      );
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
    return typeof own === 'string' && Number(own) === value
      ? own
      : (byPath.get(`${path}=${value}`) ?? byPath.get(`${anyIndex(path)}=${value}`));
  };
}

/** @type {(holder: object, name: string) => string} */
const step = (holder, name) => `\n${Array.isArray(holder) ? name : JSON.stringify(name)}`;
