// Reads durations: milliseconds, strings in the syntax of the HTTP API, or values of Temporal.
/** @import { Duration } from './types.js' */
import { inspect } from 'node:util';

const day = 86_400_000;

/** The names of each unit, and its length in milliseconds. @type {[RegExp, number][]} */
const units = [
  [/^ns$/, 1e-6],
  [/^[uµμ]s$/, 1e-3],
  [/^(ms|msecs?|milliseconds?)$/, 1],
  [/^(s|secs?|seconds?)$/, 1000],
  [/^(m|mins?|minutes?)$/, 60_000],
  [/^(h|hrs?|hours?)$/, 3_600_000],
  [/^(d|days?)$/, day],
  [/^(w|weeks?)$/, 7 * day],
  [/^(y|yrs?|years?)$/, 365 * day],
];
const parts = /(\d+(?:\.\d*)?|\.\d+)\s*([a-zµμ]+)\s*/gy;
/** Other programs use this unit for months, so members refuse it. */
const capitalM = /^[\d.]+\s*M$/;

/** Returns milliseconds, or NaN if the text is not a duration. @type {(text: string) => number} */
function parseDuration(text) {
  const unsigned = text.replace(/^[+-]/, '').toLowerCase();
  if (unsigned === '0') return 0;
  if (!unsigned || capitalM.test(text) || unsigned.replace(parts, '')) return NaN;
  let sum = 0;
  for (const [, number, unit = ''] of unsigned.matchAll(parts)) {
    // Rounding to nanoseconds makes 1.1h a whole number of milliseconds.
    sum += Number((Number(number) * (units.find(([names]) => names.test(unit))?.[1] ?? NaN)).toFixed(6));
  }
  return text.startsWith('-') ? -sum : sum;
}

/** It avoids `instanceof`, which fails across Jest's contexts. @type {(value: unknown, type: string) => boolean} */
export const isTemporal = (value, type) => Object.prototype.toString.call(value) === `[object Temporal.${type}]`;

/** A day has 24 hours, as in a string. @type {(option: string, value: Temporal.Duration) => number} */
function lengthOf(option, value) {
  if (value.years || value.months) {
    throw new TypeError(`${option} must not have years or months, whose length varies: give ${value} in days`);
  }
  return value.weeks * 7 * day + value.with({ weeks: 0 }).total('milliseconds');
}

/**
 * Returns the value of an option in milliseconds, or undefined if it is null or undefined. Errors name the option.
 * @template {Duration | null | undefined} D
 * @param {string} option
 * @param {D} value
 * @returns {D extends Duration ? number : undefined}
 */
export function milliseconds(option, value) {
  if (value === undefined || value === null || (typeof value === 'number' && !Number.isNaN(value))) {
    return /** @type {never} */ (value ?? undefined);
  }
  if (isTemporal(value, 'Duration')) return /** @type {never} */ (lengthOf(option, /** @type {never} */ (value)));
  const ms = typeof value === 'string' ? parseDuration(value.trim()) : NaN;
  if (Number.isNaN(ms)) {
    throw new TypeError(
      `${option} must be a number of milliseconds or a duration such as '15m', not ${inspect(value)}`,
    );
  }
  return /** @type {never} */ (ms);
}
