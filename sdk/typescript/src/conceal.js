import { TrivetError } from './errors.js';

/**
 * Members quote every key that they name. The closing quote is missing if a proxy's response was truncated.
 * The first group marks the name of an index or a token, which is not a key.
 */
const quoted = /(\bindex |\btoken \S+ \()?"((?:[^"\\]|\\.)*)"?/g;

/**
 * Returns the error without the keys below a prefix, which are secret if they contain session IDs.
 * @param {unknown} error
 * @param {string} prefix
 * @returns {unknown}
 */
export function concealKeys(error, prefix) {
  if (!(error instanceof TrivetError)) return error;
  const problem = { ...error.problem };
  delete problem.key;
  delete problem.key64;
  problem.detail &&= problem.detail.replace(quoted, (text, otherKind, name) =>
    otherKind || prefix.startsWith(name) ? text : `"${prefix}…"`,
  );
  return new TrivetError(problem);
}
