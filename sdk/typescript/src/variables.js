/** The CLI uses this variable, although it is one letter away from TRIVET_TOKEN. */
const known = 'TRIVET_TOKENS';
/** Too many words are one letter away from a shorter name. */
const shortestTypo = 'TRIVET_'.length + 4;

/**
 * Returns an environment variable, or undefined if it is unset or empty. In that case, a variable with nearly its name
 * is an error, as in the CLI: without the setting, the client could write to another cluster.
 * @type {(environment: NodeJS.ProcessEnv, name: string) => string | undefined}
 */
export function variable(environment, name) {
  if (environment[name]) return environment[name];
  for (const other of Object.keys(environment)) {
    const plain = other.trim().replaceAll('-', '_').toUpperCase();
    if (!plain.startsWith('TRIVET_') || !environment[other]) continue;
    if (plain === name || (plain !== known && plain.length >= shortestTypo && isTypo(plain, name))) {
      const quoted = JSON.stringify(other).replaceAll('\ufeff', '\\ufeff');
      throw new TypeError(
        `unknown environment variable ${quoted}: did you mean ${name}? Correct its name, or unset it`,
      );
    }
  }
  return undefined;
}

/**
 * Reports whether two words differ by one insertion, deletion, substitution or transposition of adjacent letters.
 * @type {(a: string, b: string) => boolean}
 */
function isTypo(a, b) {
  let i = 0;
  while (i < a.length && a[i] === b[i]) i++;
  const same = (/** @type {number} */ m, /** @type {number} */ n) => a.slice(i + m) === b.slice(i + n);
  return same(0, 1) || same(1, 0) || same(1, 1) || (a[i] === b[i + 1] && a[i + 1] === b[i] && same(2, 2));
}
