/**
 * Refuses a variable that has nearly this name, unless the name itself is set.
 * @type {(environment: NodeJS.ProcessEnv, name: string) => void}
 */
export function refuseNearMiss(environment, name) {
  if (environment[name]) return;
  for (const [other, value] of Object.entries(environment)) {
    const plain = other.trim().replaceAll('-', '_').toUpperCase();
    if (value && plain.startsWith('TRIVET_') && (plain === name || isTypo(plain, name))) {
      const quoted = JSON.stringify(other).replaceAll('\ufeff', '\\ufeff');
      throw new TypeError(
        `unknown environment variable ${quoted}: did you mean ${name}? Correct its name, or unset it`,
      );
    }
  }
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
