// Checks the types of arguments. A member would refuse most of these too, but under the names of the HTTP API. The
// code stays bad_request, because services pass on their callers' numbers unchecked.
import { inspect, types } from 'node:util';
import { segment } from './encoding.js';
import { TrivetError } from './errors.js';

/** @type {(name: string, expected: string, value: unknown) => TrivetError} */
const invalid = (name, expected, value) =>
  new TrivetError({ code: 'bad_request', status: 400, detail: `${name} must be ${expected}, not ${inspect(value)}` });

/** @param {unknown} value */
const isInteger = (value) =>
  Number.isSafeInteger(value) || (typeof value !== 'object' && /^[-+]?\d+$/.test(String(value)));

/** @typedef {[expected: string, accepts: (value: unknown) => boolean]} Type */
/** @type {Type} */
const integer = ['an integer', isInteger];
/** @type {Type} */
const natural = ['an integer that is not negative', (value) => isInteger(value) && Number(value) >= 0];
/** @type {Type} */
const date = ['a valid Date', (value) => types.isDate(value) && !Number.isNaN(value.getTime())];

/** @type {Map<string, Type>} */
const typesByName = new Map([
  ['delta', integer],
  ['min', integer],
  ['max', integer],
  ['ifRevision', natural],
  ['revision', natural],
  ['offset', natural],
  ['maxAttempts', natural],
  ['limit', [natural[0], (value) => value === Infinity || natural[1](value)]],
  ['expiresAt', date],
  ['runAt', date],
]);

/** Checks the arguments that are not null or undefined. @param {object} named */
export function checkTypes(named) {
  for (const [name, value] of Object.entries(named)) {
    const type = typesByName.get(name);
    if (type && value !== undefined && value !== null && !type[1](value)) throw invalid(name, type[0], value);
  }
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
