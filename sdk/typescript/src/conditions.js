// Refuses a condition, bound, guard or filter that is named without a value. Dropping it, as JSON.stringify does with
// undefined, would widen the request.

/** These restrict when a write applies. They are options, JSON fields, parameters and headers. */
const conditions = new Set([
  ...['if', 'ifRevision', 'if_match', 'if_none_match', 'guard', 'token', 'min', 'max', 'unique', 'unchanged', 'once'],
  ...['if-match', 'if-none-match', 'trivet-guard', 'trivet-owner'],
]);
/** These select keys. An empty one selects all. */
const filters = new Set(['prefix', 'prefix64', 'equal', 'in', 'where']);
const bounds = new Set(['key', 'key64', 'prefix', 'prefix64', 'start', 'start64', 'end', 'end64']);
const operands = new Set(['key', 'key64', 'target', 'op', 'number', 'field', 'value', 'value64']);

/** @typedef {'delete' | 'comparison'} Kind */

/** @type {(name: string, value: unknown, kind: Kind | undefined, all: boolean) => boolean} */
function lacksValue(name, value, kind, all) {
  if (value === '') return conditions.has(name) || (kind === 'delete' && bounds.has(name) && !all);
  if (value !== undefined && value !== null) return name === 'guard' && Array.isArray(value) && value.length === 0;
  if (kind === 'comparison' && (operands.has(name) || (name === 'json' && value === undefined))) return true;
  return conditions.has(name) || filters.has(name) || (kind === 'delete' && bounds.has(name));
}

/** Checks the fields of one object. @type {(fields: object, kind?: Kind) => void} */
export function requireValues(fields, kind) {
  const all = 'all' in fields && String(fields.all) === 'true';
  for (const name of Object.keys(fields)) {
    const value = /** @type {Record<string, unknown>} */ (fields)[name];
    if (!lacksValue(name, value, kind, all)) continue;
    const state = value === undefined || value === null ? value : 'empty';
    throw new TypeError(`${name} is ${state}: give it a value${advice(name, kind)}`);
  }
}

/** @type {(name: string, kind?: Kind) => string} */
function advice(name, kind) {
  const missingKey = ' (for a key that may be missing, pass item?.modRevision ?? 0)';
  if (kind === 'comparison') return `, or omit its comparison${name === 'number' ? missingKey : ''}`;
  if (name === 'ifRevision') return `, or omit it${missingKey}`;
  return `, or omit it${kind === 'delete' && bounds.has(name) ? ' (an open-ended delete needs all: true)' : ''}`;
}

/** Checks a document of the API, with its comparisons and operations. @type {(part: unknown, kind?: Kind) => void} */
export function requireNestedValues(part, kind) {
  if (typeof part !== 'object' || part === null || ArrayBuffer.isView(part)) return;
  const fields = /** @type {Record<string, unknown>} */ (part);
  requireValues(fields, fields.op === 'delete' ? 'delete' : kind);
  for (const name of ['if', 'where', 'then', 'else', 'ops', 'add']) {
    const parts = fields[name];
    if (!Array.isArray(parts)) continue;
    for (const each of parts) requireNestedValues(each, name === 'if' || name === 'where' ? 'comparison' : undefined);
  }
}
