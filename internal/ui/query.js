// @ts-check
// The query of an index: its form, which the address holds so that Back and a reload return to it, and its results.
import { read } from './api.js';
import { conditionRow, conditionsOf } from './conditions.js';
import { clock, h, num, some, text } from './dom.js';
import { remembered } from './place.js';
import { keyLink, preview, table } from './table.js';

/** @import { Condition, Entry, IndexField } from './conditions.js' */
/** @import { Item, KeyID } from './types.js' */

/** @typedef {{ where?: Condition[], reverse: boolean }} Query */

const pageSize = 50;
const maxRows = 10000;
const maxConditions = 12;

/** shownLength is how many results the query in the address shows. */
const shownLength = () => remembered('results ' + location.search, () => ({ rows: pageSize }));

/**
 * resultList returns the results of an index's latest query.
 * @param {string} index
 */
function resultList(index) {
  const results = table('Results', ['Key', 'Document']);
  const note = h('p', { class: 'soft note', role: 'status' });
  const more = h('button', { hidden: true }, 'Show more');
  let pending = new AbortController();

  /** @param {string} message */
  function clear(message) {
    pending.abort();
    results.update([], String, () => []);
    more.hidden = true;
    text(note, message);
  }

  /**
   * @param {Query} query
   * @param {number} length
   */
  function run(query, length) {
    /** @type {(KeyID & { revision: number, text: string })[]} */
    const rows = [];
    const queriedAt = Date.now();
    let examined = 0;
    /** @type {string | undefined} */
    let after;
    /** @type {number | undefined} */
    let total;
    /** @type {(options: object, signal: AbortSignal) => ReturnType<typeof read>} */
    const ask = (options, signal) =>
      read(
        `/v1/indexes/${encodeURIComponent(index)}/query`,
        {},
        { method: 'POST', body: { ...query, ...options }, signal },
      );

    function summary() {
      const found = !after
        ? some(rows.length, 'document')
        : `The first ${total === undefined ? some(rows.length, 'document') : `${num(rows.length)} of ${some(total, 'document')}`}`;
      const work = examined > rows.length ? ` ${num(examined)} ${examined === 1 ? 'was' : 'were'} examined.` : '';
      return `${rows.length ? found : 'No document matches'}.${work} Queried at ${clock(queriedAt)}.`;
    }

    /** @param {number} wanted */
    async function extendTo(wanted) {
      pending.abort();
      const { signal } = (pending = new AbortController());
      try {
        // With a filter, a page can be short or empty although more documents match.
        do {
          /** @type {{ items: Item[], next?: string, examined?: number }} */
          const page = await ask({ limit: wanted - rows.length, after }, signal);
          if (signal.aborted || !note.isConnected) return;
          for (const item of page.items)
            rows.push({ key: item.key, key64: item.key64, revision: item.mod_revision, text: preview(item) });
          after = page.next;
          examined += page.examined ?? 0;
          results.update(rows, JSON.stringify, (row) => [keyLink(row), h('span', { class: 'mono' }, row.text)]);
          text(note, `Searching… ${some(examined, 'document')} examined.`);
        } while (after && rows.length < wanted);
        text(note, summary());
      } catch (error) {
        if (signal.aborted) return;
        more.hidden = !after;
        return text(note, /** @type {Error} */ (error).message);
      }
      more.hidden = !after;
      if (!after || total !== undefined) return;
      // A count with a filter reads every document and may time out, so the results do not depend on it.
      total = (await ask({ limit: 0, count: true }, signal).catch(() => undefined))?.count;
      if (!signal.aborted) text(note, summary());
    }

    clear('Searching…');
    more.onclick = () => extendTo((shownLength().rows = rows.length + pageSize));
    void extendTo(length);
  }
  return { parts: [results.el, note, more], clear, run };
}

/**
 * savedEntries returns the conditions that an address has.
 * @param {URLSearchParams} address
 * @returns {Entry[]}
 */
function savedEntries(address) {
  const [ops, types, operands] = ['op', 'type', 'operand'].map((name) => address.getAll(name));
  return address.getAll('field').map((field, i) => ({ field, op: ops[i], type: types[i], operand: operands[i] }));
}

/**
 * queryForm returns the form for an index with its results. It runs the query of the address, if there is one.
 * @param {{ name: string, fields: IndexField[] }} index
 * @returns {HTMLElement}
 */
export function queryForm({ name, fields }) {
  const results = resultList(name);
  /** @type {Set<ReturnType<typeof conditionRow>>} */
  const rows = new Set();
  const rowList = h('div');
  const suggestions = h(
    'datalist',
    { id: 'indexed-fields' },
    fields.map(({ field }) => h('option', { value: field })),
  );
  const order = h('select', { name: 'order' }, h('option', {}, 'Ascending'), h('option', {}, 'Descending'));
  const add = h('button', { type: 'button' }, 'Add condition');
  add.onclick = () => addRow({ field: '', op: '==' }).querySelector('input')?.focus();
  const entries = () => [...rows].map((row) => row.entry());

  /** @param {Entry} entry */
  function addRow(entry) {
    const row = conditionRow(entry, fields, suggestions.id, () => {
      rows.delete(row);
      row.el.remove();
      add.disabled = false;
      add.focus();
    });
    rows.add(row);
    rowList.append(row.el);
    add.disabled = rows.size >= maxConditions;
    return row.el;
  }

  /** @param {number} length */
  function run(length) {
    try {
      const where = conditionsOf(entries(), fields);
      results.run({ where: where.length ? where : undefined, reverse: order.value === 'Descending' }, length);
    } catch (error) {
      results.clear(/** @type {Error} */ (error).message);
    }
  }

  /** @param {SubmitEvent} event */
  function onsubmit(event) {
    event.preventDefault();
    const conditions = entries().flatMap((entry) => Object.entries(entry));
    const address = new URLSearchParams([['index', name], ...conditions, ['order', order.value]]);
    history.replaceState(history.state, '', '?' + address);
    run((shownLength().rows = pageSize));
  }

  const address = new URLSearchParams(location.search);
  const blank = fields.map(({ field, each }) => ({ field, op: each ? 'contains' : '==' }));
  for (const entry of address.has('field') ? savedEntries(address) : blank) addRow(entry);
  if (address.has('order')) {
    order.value = address.get('order');
    run(Math.min(shownLength().rows, maxRows));
  }
  return h(
    'section',
    {},
    h('h2', {}, `Query ${name}`),
    h('p', { class: 'soft note' }, 'All conditions must hold. One with an empty value is left out.'),
    h(
      'form',
      { onsubmit },
      suggestions,
      rowList,
      h('div', { class: 'query' }, add, h('label', {}, 'Order', order), h('button', { class: 'go' }, 'Run query')),
    ),
    results.parts,
  );
}
