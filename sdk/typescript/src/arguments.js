// Checks the types of arguments. A member would refuse most of these too, but under the names of the HTTP API. The
// code stays bad_request, because services pass on their callers' numbers unchecked.
import { inspect, types } from 'node:util';
import { isTemporal } from './duration.js';
import { segment } from './encoding.js';
import { TrivetError } from './errors.js';

/** @type {(name: string, expected: string, value: unknown) => TrivetError} */
export const invalid = (name, expected, value) =>
  new TrivetError({ code: 'bad_request', status: 400, detail: `${name} must be ${expected}, not ${inspect(value)}` });

/** @type {(value: unknown, least: bigint, most: bigint) => boolean} */
function isInteger(value, least, most) {
  if (typeof value === 'number' && Number.isSafeInteger(value)) return value >= least && value <= most;
  if (typeof value === 'object' || !/^[-+]?\d+$/.test(String(value))) return false;
  const exact = BigInt(String(value));
  return exact >= least && exact <= most;
}

/** @type {(value: unknown) => value is import('./types.js').Time} */
export const isTime = (value) => (types.isDate(value) ? !Number.isNaN(value.getTime()) : isTemporal(value, 'Instant'));

const largestSum = 2n ** 63n - 1n;
const largestRevision = BigInt(Number.MAX_SAFE_INTEGER);

/** @typedef {[expected: string, accepts: (value: unknown) => boolean]} Type */
/** @type {Type} */
const integer = ['an integer of at most 64 bits', (value) => isInteger(value, -largestSum - 1n, largestSum)];
/** @type {Type} */
const natural = ['an integer from 0 to 2^53 - 1', (value) => isInteger(value, 0n, largestRevision)];
/** @type {Type} */
const date = ['a valid Date or a Temporal.Instant', isTime];

/** @type {Map<string, Type>} */
const typesByName = new Map([
  ['delta', integer],
  ['min', integer],
  ['max', integer],
  ['ifRevision', natural],
  ['revision', natural],
  ['offset', natural],
  ['maxAttempts', natural],
  ['limit', [natural[0], (value) => Number(value) > largestRevision || natural[1](value)]],
  ['expiresAt', date],
  ['runAt', date],
]);

/** Checks the arguments that are not null or undefined. @param {object} named */
export function checkTypes(named) {
  for (const name of Object.keys(named)) {
    const type = typesByName.get(name);
    const value = /** @type {Record<string, unknown>} */ (named)[name];
    if (type && value !== undefined && value !== null && !type[1](value)) throw invalid(name, type[0], value);
  }
}

/** Returns the revision after which a watch starts. @type {(after: unknown) => number | undefined} */
export function revisionOf(after) {
  if (after === undefined || after === null) return undefined;
  if (!natural[1](after)) throw invalid('after', natural[0], after);
  return Number(after);
}

/** @param {{keepTtl?: boolean, ttl?: unknown, expiresAt?: unknown}} options */
export function checkExpiry({ keepTtl, ttl, expiresAt }) {
  if (keepTtl && (ttl ?? expiresAt ?? undefined) !== undefined)
    throw invalid('keepTtl', 'false beside ttl or expiresAt', keepTtl);
}

/** @param {unknown} patch */
export function checkPatch(patch) {
  if (typeof patch !== 'object' || patch === null) throw invalid('the patch', 'an object', patch);
}

/** Refuses a condition that a patch or a delete can never meet. @type {(call: string, ifRevision: unknown) => void} */
export function requireExistingKey(call, ifRevision) {
  if (ifRevision === 0) throw invalid('ifRevision', `the revision of an existing key in a ${call}`, ifRevision);
}

/** Escapes a name for a path, in which an empty one would select another route. @type {(of: string, name: string) => string} */
export function nameSegment(of, name) {
  if (name === '') throw new TrivetError({ code: 'bad_request', status: 400, detail: `the ${of} name is empty` });
  return segment(name);
}
