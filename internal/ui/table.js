import { h, nameOf } from './dom.js';

// table returns a table that is hidden while it has no rows. update takes the items, a function that returns an item's signature, and one that
// returns its cells. A row is replaced only when its signature changes, so that polling keeps the focus and the selection.
export function table(label, heads) {
  const body = h('tbody');
  const el = h('table', { class: 'list', 'aria-label': label, hidden: true }, h('thead', {}, h('tr', {}, heads.map(t => h('th', { scope: 'col' }, t)))), body);
  let rows = new Map();
  const row = cells => h('tr', {}, cells.map((c, i) => i ? h('td', { 'data-label': heads[i] }, c) : h('th', { scope: 'row' }, c)));
  function update(items, signature, cells) {
    const next = new Map(items.map(item => [signature(item), rows.get(signature(item)) ?? row(cells(item))]));
    for (const [key, tr] of rows) if (!next.has(key)) tr.remove();
    let at = body.firstChild;
    for (const tr of next.values()) if (tr === at) at = at.nextSibling; else body.insertBefore(tr, at);
    rows = next;
    el.hidden = !items.length;
  }
  return { el, update };
}

// keyLink links to an item in the key browser.
export const keyLink = (it, label) =>
  h('a', { class: 'mono', href: '/ui/keys?' + new URLSearchParams(it.key != null ? { key: it.key } : { key64: it.key64 }) }, label ?? shortened(nameOf(it)));

// shortened leaves out the middle of a long name, because names mostly differ at their ends.
const shortened = name => name.length > 200 ? (name.slice(0, 120) + '…' + name.slice(-60)).toWellFormed() : name;

// preview returns the start of an item's value.
export const preview = it => it.value == null ? 'binary data' : it.value.length > 200 ? it.value.slice(0, 200) + '…' : it.value;
