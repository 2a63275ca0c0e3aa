import { h, text, clock, num, size, some, nameOf } from './dom.js';
import { read } from './api.js';
import { poll } from './poll.js';
import { remembered, reveal } from './place.js';
import { admin } from './access.js';
import { table, keyLink, preview } from './table.js';

const pageSize = 50, maxRows = 10000;
const examples = { text: 'text, or ""', decimal: '19.90', boolean: 'true or false', time: '2030-01-31T12:00:00Z' };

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

// scalar converts input to a field's type. Decimals stay strings, which keeps every digit. Text in double quotes is a JSON string, so "" is the empty one.
function scalar(field, input) {
  if (field.type === 'text') try { return /^\s*".*"\s*$/.test(input) ? JSON.parse(input) : input; } catch {
    throw new Error(`The quoted text for ${field.field} is not a JSON string: write \\" for a quote and \\\\ for a backslash.`);
  }
  const value = input.trim();
  if (field.type !== 'boolean') return value;
  if (!/^(true|false)$/i.test(value)) throw new Error(`${field.field} must be true or false.`);
  return value.toLowerCase() === 'true';
}

function queryForm({ name, fields }) {
  const input = (key, placeholder) => h('input', { name: key, placeholder, autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false' });
  const equal = fields.map((f, i) => input('equal' + i, examples[f.type])), start = input('start'), end = input('end'), prefix = input('prefix');
  const operator = (name, label, signs) => h('select', { name, 'aria-label': label }, Object.entries(signs).map(([value, sign]) => h('option', { value }, sign)));
  const from = operator('from', 'Comparison with the lower bound', { start: '≥', start_after: '>' }), to = operator('to', 'Comparison with the upper bound', { end: '<', end_at: '≤' });
  const controls = [...equal, from, start, to, end, prefix];
  const reverse = h('select', { name: 'order' }, h('option', {}, 'Ascending'), h('option', {}, 'Descending'));
  const startLabel = h('span'), endLabel = h('span'), prefixLabel = h('span'), note = h('p', { class: 'soft note', role: 'status' }), results = table('Results', ['Key', 'Document']);
  const more = h('button', { hidden: true, onclick: () => { length().rows = items.length + pageSize; fetchPage(); } }, 'Show more');
  const length = () => remembered('results ' + location.search, () => ({ rows: pageSize }));
  let query, items, pending, queriedAt;

  // The range applies to the first field without a value. An empty box before a filled one stands for the default "", if the field has that.
  const fixed = () => { const i = equal.findIndex((e, i) => !e.value && !(fields[i].default === '' && equal.slice(i).some(later => later.value))); return i < 0 ? fields.length : i; };
  function label() {
    const field = fields[fixed()];
    text(startLabel, `${field?.field ?? 'Range'} from`);
    text(endLabel, `${field?.field ?? 'Range'} to`);
    text(prefixLabel, `${field?.field ?? 'Text'} begins with`);
    from.disabled = to.disabled = !field;
    prefix.disabled = field?.type !== 'text';
    for (const bound of [start, end]) { bound.disabled = !field; bound.placeholder = field ? examples[field.type] : ''; }
  }
  function entered() {
    const n = fixed(), q = { equal: fields.slice(0, n).map((f, i) => scalar(f, equal[i].value)), reverse: reverse.selectedIndex === 1, count: true };
    if (equal.slice(n).some(e => e.value)) throw new Error(`Enter a value for ${fields[n].field} too: an index matches its fields in order.`);
    for (const [key, bound] of [[from.value, start], [to.value, end], ['prefix', prefix]]) if (!bound.disabled && bound.value) q[key] = scalar(fields[n], bound.value);
    return q;
  }
  async function fetchPage(limit = pageSize) {
    pending?.abort();
    const { signal } = pending = new AbortController();
    try {
      const page = await read(`/v1/indexes/${encodeURIComponent(name)}/query`, {}, { method: 'POST', body: { ...query, limit }, signal });
      if (signal.aborted) return;
      items.push(...page.items.map(it => ({ key: it.key, key64: it.key64, revision: it.mod_revision, text: preview(it) })));
      query.after = page.next;
      results.update(items, JSON.stringify, it => [keyLink(it), h('span', { class: 'mono' }, it.text)]);
      text(note, (items.length ? (page.next ? `The first ${num(items.length)} of ` : '') + some(page.count, 'document') + '.' : 'No document matches.') + ` Queried at ${clock(queriedAt)}.`);
      more.hidden = !page.next;
    } catch (e) { if (!signal.aborted) text(note, e.message); }
  }
  function submit(e) {
    e.preventDefault();
    // The address holds the query, so that Back and a reload return to it.
    history.replaceState(history.state, '', '?' + new URLSearchParams([['index', name], ...[...controls, reverse].filter(c => c.value).map(c => [c.name, c.value])]));
    run(length().rows = pageSize);
  }
  function run(rows) {
    label();
    pending?.abort();
    results.update(items = []);
    more.hidden = true;
    queriedAt = Date.now();
    try { query = entered(); } catch (wrong) { return text(note, wrong.message); }
    fetchPage(rows);
  }
  const saved = new URLSearchParams(location.search);
  for (const c of [...controls, reverse]) if (saved.has(c.name)) c.value = saved.get(c.name);
  label();
  if (saved.has('order')) run(Math.min(length().rows, maxRows));
  const bound = (caption, comparison, box) => h('label', { class: 'bound', for: box.id = box.name }, caption, comparison, box);
  return h('section', {}, h('h2', {}, `Query ${name}`),
    h('form', { class: 'query', onsubmit: submit, oninput: label },
      fields.map((f, i) => h('label', {}, `${f.field} equals`, equal[i])),
      bound(startLabel, from, start), bound(endLabel, to, end), h('label', {}, prefixLabel, prefix), h('label', {}, 'Order', reverse), h('button', { class: 'go' }, 'Run query')),
    results.el, note, more);
}
