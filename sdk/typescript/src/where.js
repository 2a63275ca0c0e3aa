// Translates the conditions of a query, a listing or a bulk call into the API's JSON.
/** @import * as t from './types.js' */
import { inspect } from 'node:util';
import { invalid, isTime } from './arguments.js';

const nullTests = ['is_null', 'is_not_null'];
const operators = ['==', '!=', '<', '<=', '>', '>=', 'in', 'prefix', 'contains', ...nullTests];

/** Returns undefined if there are no conditions. @type {(where: t.Where | undefined) => t.RawCondition[] | undefined} */
export function encodeWhere(where = []) {
  if (!Array.isArray(where)) throw malformed(where);
  return where.length > 0 ? Array.from(where, encodeCondition) : undefined;
}

/** @param {unknown} part */
const malformed = (part) =>
  new TypeError(`where must be an array of conditions, such as [['/status', '==', 'paid']], but has ${inspect(part)}`);

/** @type {(condition: t.Condition) => t.RawCondition} */
function encodeCondition(condition) {
  if (!Array.isArray(condition) || typeof condition[0] !== 'string') throw malformed(condition);
  const [field, op, operand] = /** @type {[string, t.Operator, unknown]} */ (condition);
  if (!operators.includes(op)) {
    throw new TypeError(`unknown operator ${inspect(op)} for ${field}: the operators are ${operators.join(', ')}`);
  }
  if (condition.length > (nullTests.includes(op) ? 2 : 3)) {
    throw new TypeError(`the condition ${field} ${op} takes ${nullTests.includes(op) ? 'no' : 'one'} operand`);
  }
  if (nullTests.includes(op)) return { field, op };

  const name = `the operand of ${field} ${op}`;
  const values = op === 'in' && Array.isArray(operand) ? Array.from(operand) : [operand];
  const scalars = values.map((value) => scalarOf(name, value));
  const times = values.filter(isTime).length;
  if (op === 'in' && !Array.isArray(operand)) throw invalid(name, 'an array', operand);
  if (op === 'prefix' && typeof operand !== 'string') throw invalid(name, 'a string', operand);
  if (times > 0 && times < values.length) throw invalid(name, 'only times, or only other values', operand);
  return { field, op, json: op === 'in' ? scalars : scalars[0], target: times > 0 ? 'time' : undefined };
}

/** A time becomes its text, so that a Date that changes later does not change the condition. @type {(name: string, value: unknown) => unknown} */
function scalarOf(name, value) {
  if (value === undefined || value === null) {
    throw new TypeError(`${name} is ${value}: give it a value, or test the field with is_null`);
  }
  if (isTime(value)) return value.toJSON();
  if (['string', 'boolean', 'bigint'].includes(typeof value) || Number.isFinite(value)) return value;
  throw invalid(name, 'a string, a finite number, a boolean, a valid Date or a Temporal.Instant', value);
}

/**
 * Returns the positions of the index's fields for which a positional query has a time, or undefined if there are none.
 * The member cannot tell a time from a string, and would compare it with a text field.
 * @param {t.Query} query
 */
export function timePositions({ equal, in: choices, start, startAfter, end, endAt }) {
  const operands = [...(Array.isArray(equal) ? equal : []), ...(choices ? [choices] : [])];
  const positions = [...operands, [start, startAfter, end, endAt]].flatMap((each, i) =>
    [each].flat().some(isTime) ? [i] : [],
  );
  return positions.length > 0 ? positions : undefined;
}

/** Returns the values that a query, which may be invalid, requires its fields to have. @param {t.Query} query */
export function fixedValues({ equal, where }) {
  if (equal || !Array.isArray(where)) return equal ?? [];
  return where.filter((condition) => ['==', 'contains'].includes(condition?.[1])).map((condition) => condition[2]);
}
