import { h, text, clock, num, size, some, nameOf } from './dom.js';
import { read } from './api.js';
import { poll } from './poll.js';
import { remembered, reveal } from './place.js';
import { admin } from './access.js';
import { queryForm } from './query.js';
import { table, keyLink } from './table.js';

// All indexes with their build progress, and a query form for the selected one.
export function open(main) {
  const indexes = table('Indexes', ['Index', 'Prefix', 'Fields', 'State', 'Indexed', 'Skipped', 'Size']);
  const note = h('p', { class: 'soft note', role: 'status' }), failure = h('p', { class: 'said', role: 'status' }), detail = h('div');
  main.append(h('div', { class: 'narrow' }, h('h1', {}, 'Indexes'), h('section', { class: 'spaced' }, indexes.el, note, failure), detail));
  let shown, first, all = []; // first is shown if the address names no index, and a newer one does not take its place
  const page = poll(async signal => {
    all = (await read('/v1/indexes', {}, { signal })).indexes;
    if (signal.aborted) return;
    const wanted = new URLSearchParams(location.search).get('index') ?? (first ??= all[0]?.name), index = all.find(x => x.name === wanted);
    indexes.update(all, x => x.name, x => [
      h('a', { href: '/ui/indexes?' + new URLSearchParams({ index: x.name }), 'aria-current': x === index && 'true' }, x.name),
      h('span', { class: 'mono' }, nameOf(x, 'prefix')),
      x.fields.map(f => `${f.field} (${f.type}${f.fold ? ', case-insensitive' : ''}${f.each ? ', each element' : ''}${'default' in f ? ', default ' + JSON.stringify(f.default) : ''})`).join(', ') + (x.unique ? ' · unique' : x.strict ? ' · strict' : ''),
      state(x), x.documents == null ? num(x.entries) : `${num(x.documents)} of ${some(x.total, 'document')}`, h('span', { class: x.skipped > 0 && 'warn' }, num(x.skipped)), size(x.bytes)]);
    text(note, wanted && !index ? `Index ${wanted} does not exist${admin() ? '' : ', or this token may not read it'}.` : all.length ? ''
      : admin() ? 'There are no indexes. Create one with trivet index create.' : 'There are no indexes that this token may read.');
    text(failure, index?.error ? `${index.name}: ${index.error}`
      : index?.state === 'ready' && index.skipped > 0 && !index.entries ? `${index.name} has no entries, because it skips documents. Press "Check all documents" for the cause and the fix.` : '');
    const definition = index && JSON.stringify([index.name, nameOf(index, 'prefix'), index.fields, index.unique, index.strict, index.state]);
    if (definition === shown) return;
    detail.replaceChildren(...(index?.state === 'ready' ? [queryForm(index)] : []), ...(index ? [remembered('report ' + definition, () => report(index))] : []));
    if (index && !shown && new URLSearchParams(location.search).has('index')) reveal(detail);
    shown = definition;
  }, 1000);
  return { end: page.end, go() {
    if (!all.some(x => x.name === first)) first = undefined;
    shown = null; // the new address has its own query
    page.go();
  } };
}

function state(x) {
  if (x.state !== 'building') return h('span', { class: x.state === 'failed' && 'warn' }, x.state);
  return [h('progress', { value: x.scanned, max: x.total || 1, 'aria-label': `Build of ${x.name}` }), ` building: ${num(x.scanned)} of ${some(x.total, 'key')}`];
}

// report lists omitted documents and duplicates. It may read every document, so it runs only on request.
function report({ name }) {
  const findings = table('Report', ['Key', 'Problem']), note = h('p', { class: 'soft note', role: 'status' });
  const button = h('button', { name: 'report', onclick: run }, 'Check all documents');
  async function run() {
    button.disabled = true;
    text(note, 'Checking…');
    try {
      const { duplicates, skipped, incomplete } = await read(`/v1/indexes/${encodeURIComponent(name)}/report`, { timeout: '60s' }, { timeout: 65000 });
      const rows = [...duplicates.items, ...skipped.items, ...incomplete.items];
      findings.update(rows, JSON.stringify, it => it.items
        ? [it.items.flatMap(key => [keyLink(key), ' ']), `${num(it.count)} documents have equal values`] : [keyLink(it), it.reason]);
      text(note, `At ${clock(Date.now())}: ${some(duplicates.count, 'group')} of duplicates, ${num(skipped.count)} skipped, ${num(incomplete.count)} incomplete.` +
        (rows.length < duplicates.count + skipped.count + incomplete.count ? ' Up to 100 of each are listed.' : ''));
    } catch (e) { text(note, e.message); }
    button.disabled = false;
  }
  return h('section', { class: 'spaced' }, h('h2', {}, 'Omitted documents and duplicates'), button, note, findings.el);
}
