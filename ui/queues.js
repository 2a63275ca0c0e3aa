import { h, text, num, some } from './dom.js';
import { call, op, ops, fresh } from './api.js';
import { poll } from './poll.js';
import { mayAll } from './access.js';
import { table, keyLink, preview } from './table.js';

const queuesPerPage = 100, lettersPerPage = 10, maxRows = 10000;

// Whole minutes, so that a row is not replaced at every poll.
const age = s => s < 60 ? 'under 1 min' : s < 7200 ? `${Math.floor(s / 60)} min` : `${num(Math.floor(s / 3600))} h`;

// All queues with their counts, and the dead letters of the selected one.
export function open(main) {
  const status = () => h('p', { class: 'soft note', role: 'status' });
  const queues = table('Queues', ['Queue', 'Ready', 'In flight', 'Delayed', 'Dead', 'Blocked', 'Oldest ready']);
  const letters = table('Dead letters', ['Job', 'Attempts', 'Payload', 'Last error', 'Actions']);
  const queuesNote = status(), lettersNote = status(), failure = h('p', { class: 'said', role: 'alert' }), title = h('h2');
  let queueLimit = queuesPerPage, letterLimit = lettersPerPage, selected, details = new Map();
  const moreQueues = h('button', { hidden: true, onclick: () => { queueLimit = Math.min(queueLimit + queuesPerPage, maxRows); page.go(); } }, 'Show more queues');
  const moreLetters = h('button', { hidden: true, onclick: () => { letterLimit = Math.min(letterLimit + lettersPerPage, maxRows); page.go(); } }, 'Show more jobs');
  const dead = h('section', { hidden: true }, title, failure, letters.el, lettersNote, moreLetters);
  main.append(h('div', { class: 'narrow' }, h('h1', {}, 'Queues'), h('section', { class: 'spaced' }, queues.el, queuesNote, moreQueues), dead));

  async function change(action, queue, id) {
    if (action === 'delete_job' && !confirm(`Delete job ${id} and its payload? This cannot be undone.`)) return;
    text(failure, '');
    // Someone else may have retried the job since it was listed.
    const stillDead = { key: `queues/${queue}/dead/${id}`, target: 'version', op: '>', number: 0 };
    try {
      const { succeeded } = await op({ op: 'txn', if: [stillDead], then: [{ op: action, queue, id }] });
      if (!succeeded) text(failure, `Job ${id} is no longer a dead letter, so it was not changed.`);
    } catch (e) { text(failure, e.message); }
    page.go();
  }

  async function showLetters(queue, signal) {
    const prefix = `queues/${queue}/`, range = await op({ op: 'range', prefix: prefix + 'dead/', keys_only: true, limit: letterLimit }, { signal });
    const jobs = range.items.filter(it => it.key != null).map(it => ({ id: it.key.slice(prefix.length + 'dead/'.length), signature: it.mod_revision + it.key }));
    // Payloads can be large, so each is read once, and only its start is kept.
    const missing = jobs.filter(j => !details.has(j.signature));
    while (missing.length) {
      const group = missing.splice(0, lettersPerPage);
      const got = await ops(group.flatMap(j => ['data/', 'tries/', 'error/'].map(part => ({ op: 'get', key: prefix + part + j.id }))), { signal });
      const failed = got.find(r => r.status >= 400 && r.status !== 404);
      if (failed) throw new Error(failed.problem.detail ?? failed.problem.title);
      group.forEach((j, i) => {
        const [data, tries, error] = got.slice(3 * i);
        details.set(j.signature, { payload: data.status === 200 ? preview(data) : 'missing', attempts: tries.value ?? '–', error: error.status === 200 && preview(error) });
      });
    }
    if (signal.aborted) return;
    details = new Map(jobs.map(j => [j.signature, details.get(j.signature)]));
    letters.update(jobs, j => j.signature, ({ id, signature }) => [
      keyLink({ key: prefix + 'data/' + id }, id), details.get(signature).attempts, h('span', { class: 'mono' }, details.get(signature).payload),
      details.get(signature).error ? keyLink({ key: prefix + 'error/' + id }, details.get(signature).error) : '–',
      !mayAll('write', 'keys', prefix) ? 'read-only' : h('div', { class: 'acts' },
        h('button', { 'aria-label': `Retry job ${id}`, onclick: () => change('retry', queue, id) }, 'Retry'),
        h('button', { 'aria-label': `Delete job ${id}`, onclick: () => change('delete_job', queue, id) }, 'Delete'))]);
    text(lettersNote, !range.count ? 'This queue has no dead letters.' : range.more ? `Showing ${num(jobs.length)} of ${some(range.count, 'job')}.` : '');
    moreLetters.hidden = !range.more || letterLimit === maxRows;
  }

  const page = poll(async signal => {
    let name = new URLSearchParams(location.search).get('queue');
    try {
      const got = await call('/v1/queues?' + new URLSearchParams({ limit: queueLimit, ...(fresh.stale && { consistency: 'stale' }) }), { signal });
      if (signal.aborted) return;
      name ??= selected ?? got.queues.find(q => q.dead && q.name)?.name;
      queues.update(got.queues, q => JSON.stringify([{ ...q, oldest_ready_seconds: age(q.oldest_ready_seconds ?? 0) }, q.name === name]), q => [
        q.name == null ? atob(q.name64) : h('a', { href: '/ui/queues?' + new URLSearchParams({ queue: q.name }), 'aria-current': q.name === name && 'true' }, q.name),
        num(q.ready), num(q.in_flight), num(q.delayed), h('span', { class: q.dead > 0 && 'warn' }, num(q.dead)),
        num(q.blocked ?? 0), q.ready ? age(q.oldest_ready_seconds ?? 0) : '–']);
      text(queuesNote, got.queues.length ? '' : 'No queue has jobs. Add one with trivet queue enqueue.');
      moreQueues.hidden = !got.next || queueLimit === maxRows;
    } catch (e) { if (signal.aborted) return; text(queuesNote, e.message); }
    if (name !== selected) { selected = name; letterLimit = lettersPerPage; letters.update([]); text(failure, ''); text(lettersNote, ''); }
    if (dead.hidden = !name) return;
    text(title, `Dead letters of ${name}`);
    await showLetters(name, signal).catch(e => { if (!signal.aborted) text(lettersNote, e.message); });
  }, 2000);
  return page;
}
