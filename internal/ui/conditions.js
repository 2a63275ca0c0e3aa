// @ts-check
// The rows of an index's query form, and the conditions that they stand for. A value has the type of its field in
// the index, or else the one that the user has chosen. A type is never guessed from what a value looks like.
import { h } from './dom.js';

/**
 * @typedef {{ field: string, type: string, each?: boolean }} IndexField
 * @typedef {{ field: string, op: string, type?: string, operand?: string }} Entry what a row contains
 * @typedef {{ field: string, op: string, json?: unknown, target?: 'time' }} Condition
 */

const operators = {
  '==': '=',
  '!=': '≠',
  '<': '<',
  '<=': '≤',
  '>': '>',
  '>=': '≥',
  in: 'is one of',
  prefix: 'begins with',
  contains: 'has the element',
  is_null: 'is missing or null',
  is_not_null: 'is not null',
};
const types = { '': 'Choose…', text: 'text', decimal: 'number', boolean: 'boolean', time: 'time' };
/** @type {Record<string, string>} */
const examples = { text: 'text, or ""', decimal: '19.90', boolean: 'true or false', time: '2030-01-31T12:00:00Z' };

/** @param {string} op */
const takesOperand = (op) => op !== 'is_null' && op !== 'is_not_null';

/**
 * pointerOf returns the JSON Pointer for a field's name, whose leading slash is optional.
 * @param {string} name
 */
const pointerOf = (name) => name.trim().replace(/^(?=[^/])/, '/');

/**
 * scalar converts the text of one value. Text in double quotes is a JSON string, so "" is the empty one.
 * @param {string} field
 * @param {string} type
 * @param {string} input
 * @returns {unknown}
 */
function scalar(field, type, input) {
  const value = input.trim();
  if (type === 'boolean') {
    if (!/^(true|false)$/i.test(value)) throw new Error(`${field} must be true or false.`);
    return value.toLowerCase() === 'true';
  }
  if (type === 'decimal') {
    if (!/^-?(0|[1-9]\d*)(\.\d+)?(e[+-]?\d+)?$/i.test(value))
      throw new Error(`${field} must be a number, such as 0.5 or -20.`);
    // A JavaScript number would lose digits.
    return /** @type {JSON & { rawJSON(text: string): object }} */ (JSON).rawJSON(value);
  }
  if (!/^".*"$/.test(value)) return type === 'text' ? input : value;
  try {
    return JSON.parse(value);
  } catch {
    throw new Error(
      `The quoted text for ${field} is not a JSON string: write \\" for a quote and \\\\ for a backslash.`,
    );
  }
}

/**
 * splitList splits a list at the commas that are not in a quoted element.
 * @param {string} input
 */
const splitList = (input) =>
  (input.match(/\s*"(?:[^"\\]|\\.)*"\s*(?=,|$)|[^,]+/g) ?? []).map((element) => element.trim()).filter(Boolean);

/**
 * conditionsOf converts entries, and leaves out those without a value. It throws an error that says what to correct.
 * @param {Entry[]} entries
 * @param {IndexField[]} fields
 * @returns {Condition[]}
 */
export function conditionsOf(entries, fields) {
  return entries
    .filter(({ op, operand }) => operand || !takesOperand(op))
    .map(({ field: name, op, type: chosen, operand = '' }) => {
      const field = pointerOf(name);
      const indexed = fields.find((other) => other.field === field);
      if (!field && !indexed) throw new Error('Enter the field of each condition.');
      if (!takesOperand(op)) return { field, op };
      const type = indexed?.type ?? chosen;
      if (!type) throw new Error(`Choose the type of ${field}. The index does not have this field.`);
      const json =
        op === 'in' ? splitList(operand).map((element) => scalar(field, type, element)) : scalar(field, type, operand);
      return { field, op, json, target: type === 'time' && !indexed ? 'time' : undefined };
    });
}

/**
 * conditionRow returns the controls of one condition.
 * @param {Entry} initial
 * @param {IndexField[]} fields
 * @param {string} suggestions the ID of a datalist with the names of the fields
 * @param {() => void} remove
 * @returns {{ el: HTMLElement, entry: () => Required<Entry> }}
 */
export function conditionRow(initial, fields, suggestions, remove) {
  /** @type {(name: string, value?: string, list?: string) => HTMLInputElement} */
  const input = (name, value, list) =>
    h('input', { name, value, list, autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false' });
  /** @type {(name: string, labels: Record<string, string>, chosen?: string) => HTMLSelectElement} */
  const select = (name, labels, chosen) =>
    h(
      'select',
      { name },
      Object.entries(labels).map(([value, label]) => h('option', { value, selected: value === chosen }, label)),
    );
  const field = input('field', initial.field, suggestions);
  const op = select('op', operators, initial.op);
  const type = select('type', types, initial.type);
  const operand = input('operand', initial.operand);
  /** The user's choice, which the type of an indexed field hides but does not replace. */
  let chosen = type.value;

  function update() {
    const indexed = fields.find((other) => other.field === pointerOf(field.value));
    operand.disabled = !takesOperand(op.value);
    type.disabled = operand.disabled || !!indexed;
    type.value = indexed?.type ?? chosen;
    operand.placeholder = operand.disabled ? '' : op.value === 'in' ? 'one, another' : (examples[type.value] ?? '');
  }
  type.oninput = () => (chosen = type.value);
  field.placeholder = '/name';
  update();
  return {
    el: h(
      'div',
      { class: 'query', role: 'group', 'aria-label': 'Condition', oninput: update },
      h('label', {}, 'Field', field),
      h('label', {}, 'Operator', op),
      h('label', {}, 'Value', operand),
      h('label', {}, 'Type', type),
      h('button', { type: 'button', onclick: remove }, 'Remove'),
    ),
    entry: () => ({ field: field.value, op: op.value, type: chosen, operand: operand.value }),
  };
}
