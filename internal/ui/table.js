// @ts-check
import { h, nameOf } from './dom.js';
import { patch } from './patch.js';

/** @import { Content, KeyID } from './types.js' */

const maxCharacters = 200;

/**
 * table returns a table that is hidden while it has no rows, and whose rows are updated in place.
 * @param {string} label
 * @param {string[]} heads
 */
export function table(label, heads) {
  const body = h('tbody');
  const head = h(
    'tr',
    {},
    heads.map((text) => h('th', { scope: 'col' }, text)),
  );
  /** @type {HTMLTableElement} */
  const el = h('table', { class: 'list', 'aria-label': label, hidden: true }, h('thead', {}, head), body);
  /** @type {(content: Content, column: number) => HTMLElement} */
  const cell = (content, column) =>
    column ? h('td', { 'data-label': heads[column] }, content) : h('th', { scope: 'row' }, content);

  /**
   * @template T
   * @param {T[]} items
   * @param {(item: T) => string | number} keyOf identifies an item from one update to the next
   * @param {(item: T) => Content[]} cellsOf
   */
  function update(items, keyOf, cellsOf) {
    patch(
      body,
      items.map((item) => h('tr', { 'data-key': keyOf(item) }, cellsOf(item).map(cell))),
    );
    el.hidden = !items.length;
  }
  return { el, update };
}

/**
 * keyLink links to a key in the key browser.
 * @param {KeyID} item
 * @param {string} [label]
 * @returns {HTMLAnchorElement}
 */
export function keyLink(item, label) {
  const query = new URLSearchParams(item.key != null ? { key: item.key } : { key64: item.key64 ?? '' });
  return h('a', { class: 'mono', href: '/ui/keys?' + query }, label ?? shortened(nameOf(item)));
}

/**
 * shortened leaves out the middle of a long name, because names mostly differ at their ends.
 * @param {string} name
 */
export const shortened = (name) =>
  name.length > maxCharacters ? (name.slice(0, 120) + '…' + name.slice(-60)).toWellFormed() : name;

/**
 * preview returns the start of an item's value.
 * @param {{ value?: string }} item
 */
export const preview = ({ value = 'binary data' }) =>
  value.length > maxCharacters ? value.slice(0, maxCharacters) + '…' : value;
