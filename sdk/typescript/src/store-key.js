import { createHash } from 'node:crypto';

/** In UTF-16 units. Escaped, such a name still fits the URL limits of proxies. */
const longestName = 256;

/** @type {(text: string) => string} */
export const digest = (text) => createHash('sha256').update(text, 'utf16le').digest('base64url');

/** Returns a valid key for any name that a visitor may have chosen. @type {(prefix: string, name: string) => string} */
export function storeKey(prefix, name) {
  const text = String(name);
  return prefix + (text.length > longestName || /^#|\p{Surrogate}/u.test(text) ? `#${digest(text)}` : text);
}

/** Checks the arguments that the stores share. @type {(trivet: unknown, prefix: unknown, example: string) => void} */
export function checkStore(trivet, prefix, example) {
  if (typeof Object(trivet).txn !== 'function')
    throw new TypeError('the first argument of a store must be a Trivet client');
  if (typeof prefix !== 'string' || prefix === '')
    throw new TypeError(`the store needs a prefix of its own that is not empty, as in { prefix: '${example}' }`);
}
