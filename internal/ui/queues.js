import { h, text, attr, num, some, nameOf, visible } from './dom.js';
import { Problem, call, op, ops, read, refusal, whyUnread } from './api.js';
import { NotDone, act, actionButton } from './action.js';
import { poll } from './poll.js';
import { remembered, reveal } from './place.js';
import { go } from './nav.js';
import { mayAll } from './access.js';
import { parseDuration } from './expiry.js';
import { table, keyLink, preview } from './table.js';

const queuesPerPage = 100, lettersPerPage = 10, maxRows = 10000, retriesPerRequest = 100;
// Jobs come with their payloads, so a list of large ones is refreshed less often.
const bytesPerMS = 250;
const states = { ready: 'Ready jobs', in_flight: 'Jobs in flight', delayed: 'Delayed jobs', blocked: 'Blocked jobs', dead: 'Dead letters' };

const holdsGroup = 'A deleted job holds its group, and counts as in flight, until its worker ends the attempt or it times out.';

const age = s => s < 60 ? 'under 1 min' : s < 7200 ? `${Math.floor(s / 60)} min` : s < 172800 ? `${Math.floor(s / 3600)} h` : `${num(Math.round(s / 86400))} days`;

const address = params => '/ui/queues?' + new URLSearchParams(params);
const url = (queue, path) => `/v1/queues/${encodeURIComponent(queue)}${path}`;
// stillIn is a condition. A job that waits has a key that is named after its state. Of the others, only one in flight has a receipt.
const stillIn = (state, queue, id) => ({ key: `queues/${queue}/${waits(state) ? state : 'taken'}/${id}`, target: 'version', op: waits(state) || state === 'in_flight' ? '>' : '==', number: 0 });
const waits = state => state === 'dead' || state === 'delayed';

// summary keeps what a row shows of a job, and so only the start of its payload.
function summary(j) {
  const ends = { in_flight: 'times out', delayed: 'due', dead: 'deleted' }[j.state];
  const details = [j.group && `group ${visible(j.group)}`, j.unique && `unique key ${visible(j.unique)}`,
    j.remaining && `${ends} in ${age(parseDuration(j.remaining) / 1000)}`, j.run_at && `due at ${j.run_at}`];
  return { id: j.id, state: j.state, grouped: !!j.group, attempts: j.attempts, payload: preview(j), error: j.error && preview({ value: j.error }), details: details.filter(Boolean) };
}

// All queues with their counts. For the selected one, its settings, and its jobs in one state or with one ID.
export function open(main) {
  const status = () => h('p', { class: 'soft note', role: 'status' });
  const queues = table('Queues', ['Queue', 'Ready', 'In flight', 'Delayed', 'Dead', 'Blocked', 'Oldest ready', 'Oldest blocked']);
  const letters = table('Dead letters', ['Job', 'Attempts', 'Payload', 'Last error', 'Details', 'Actions']);
  const queuesNote = status(), lettersNote = status(), title = h('h2');
  const queueList = () => remembered('queues', () => ({ limit: queuesPerPage })), jobList = () => remembered('jobs ' + view, () => ({ limit: lettersPerPage }));
  let selected, view, info = {}, listAt = 0;
  const refresh = () => { listAt = 0; page.go(); };
  const moreQueues = h('button', { hidden: true, onclick: () => { queueList().limit = Math.min(queueList().limit + queuesPerPage, maxRows); page.go(); } }, 'Show more queues');
  const moreLetters = h('button', { hidden: true, onclick: () => { jobList().limit = Math.min(jobList().limit * 2, maxRows); refresh(); } }, 'Show more jobs');
  const tabs = Object.keys(states).map(state => h('a', { 'data-state': state }));
  const input = (name, placeholder) => h('input', { name, placeholder, autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false' });
  const form = (kind, label, box, button, submit) =>
    h('form', { class: 'query ' + kind, onsubmit: e => { e.preventDefault(); submit(box.value.trim()); } }, h('label', {}, label, box), button);
  const jobID = input('job'), retention = input('retention', 'ever, or such as 7d');
  const pause = actionButton('', { name: 'pause', onclick: () => setPaused(selected, !info.paused) });
  const retryAll = actionButton('Retry all dead letters', { name: 'retry-all', onclick: retryDead });
  const writes = [form('retention', 'Keep dead letters for', retention, actionButton('Set', {}), retain), h('div', { class: 'query' }, pause, retryAll)];
  const dead = h('section', { hidden: true }, title, h('nav', { class: 'choose', 'aria-label': 'Job states' }, tabs),
    h('div', { class: 'controls' }, form('find-job', 'Job ID', jobID, h('button', {}, 'Find'), job => go(address({ queue: selected, ...(job && { job }) }))), writes),
    letters.el, lettersNote, moreLetters);
  main.append(h('div', { class: 'narrow' }, h('h1', {}, 'Queues'), h('section', { class: 'spaced' }, queues.el, queuesNote, moreQueues), dead));

  function setPaused(queue, paused) {
    act(`The queue ${visible(queue)}`, paused ? 'paused' : 'resumed', async () => { await call(url(queue, paused ? '/pause' : '/resume'), { method: 'POST' }); }).then(refresh);
  }

  function change(action, queue, { id, state, grouped }) {
    if (action === 'delete_job' && !confirm(`Delete job ${id} and its payload? This cannot be undone.`)) return;
    act(`Job ${id}`, action === 'delete_job' ? 'deleted' : state === 'dead' ? 'retried' : 'made ready', async () => {
      // Someone else may have retried or received the job since it was listed.
      const { succeeded } = await op({ op: 'txn', if: [stillIn(state, queue, id)], then: [{ op: action, queue, id }] });
      if (!succeeded) throw new NotDone(`It is no longer ${state === 'dead' ? 'a dead letter' : state.replace('_', ' ')}`);
      if (grouped && state === 'in_flight') return holdsGroup;
    }).then(refresh);
  }

  function retain(time) {
    const queue = selected, forever = /^(ever|0s?)?$/i.test(time);
    if (!forever && /\d/.test(time) && !confirm(`Delete the dead letters of ${visible(queue)} after ${time}? For the existing ones, that time starts now.`)) return;
    act(`The retention of ${visible(queue)}`, 'set', async () => {
      await call(url(queue, '/retention'), { method: 'PUT', body: { dead: forever ? '0s' : time } }).catch(e => {
        throw e.status === 400 ? new NotDone('Enter a duration with its unit, such as 12h or 7d, or "ever"') : e;
      });
      retention.defaultValue = retention.value; // it is no longer an unsaved entry, so a refresh may replace it
      info.dead_retention = null;
      return forever ? 'Dead letters are kept until they are retried or deleted.' : `Dead letters are deleted after ${time}.`;
    }).then(refresh);
  }

  // retryDead makes one pass up to the newest dead letter, so it ends even if jobs keep dying.
  function retryDead() {
    const queue = selected, prefix = `queues/${queue}/dead/`, total = info.dead;
    if (!confirm(`Retry all ${some(total, 'dead letter')} of ${visible(queue)}?`)) return;
    act('The retry of all dead letters', 'completed', async progress => {
      const keys = async params => (await call('/v1/kv?' + new URLSearchParams({ keys_only: true, ...params }))).items;
      let retried = 0;
      try {
        const [last] = await keys({ prefix, reverse: true, limit: 1 });
        for (let after = '', items; last && (items = await keys({ prefix, after, limit: retriesPerRequest })).length; after = items.at(-1).key) {
          const ids = items.filter(it => it.key <= last.key).map(it => it.key.slice(prefix.length));
          if (!ids.length) break;
          const results = await ops(ids.map(id => ({ op: 'txn', if: [stillIn('dead', queue, id)], then: [{ op: 'retry', queue, id }] })));
          retried += results.filter(r => r.succeeded).length;
          progress(`Retried ${num(retried)} of ${some(total, 'job')}.`);
          const failed = results.find(r => r.status >= 400);
          if (failed) throw new Problem(failed.problem, failed.status);
        }
      } catch (e) { throw Object.assign(e, { partial: `At least ${some(retried, 'job')} had been retried.` }); }
      return `Retried ${some(retried, 'job')} of ${visible(queue)}.`;
    }).then(refresh);
  }

  // readJobs follows the pages, which end early if the payloads are large.
  async function readJobs(queue, state, id, signal) {
    const jobs = [];
    let size = 0, cursor;
    do {
      const got = id ? { jobs: [await read(url(queue, '/jobs/' + encodeURIComponent(id)), {}, { signal })] }
        : await read(url(queue, '/jobs'), { state, limit: Math.min(jobList().limit - jobs.length, 1000), ...(cursor && { cursor }) }, { signal });
      for (const j of got.jobs) size += (j.value ?? j.value64).length;
      jobs.push(...got.jobs.map(summary));
      cursor = got.next;
    } while (cursor && jobs.length < jobList().limit);
    return { jobs, size, more: !!cursor };
  }

  async function showLetters(queue, state, id, signal) {
    const prefix = `queues/${queue}/`, writable = mayAll('write', 'keys', prefix), before = info.dead_retention;
    if (/^\.\.?$/.test(queue)) throw new Problem({ detail: 'A browser cannot request a queue with this name. Use trivet queue.' }, 400);
    const now = await read(url(queue, ''), {}, { signal });
    if (signal.aborted) return;
    info = now;
    for (const a of tabs) {
      text(a, `${states[a.dataset.state]}: ${num(info[a.dataset.state] ?? 0)}`);
      attr(a, 'href', address({ queue, state: a.dataset.state }));
      attr(a, 'aria-current', !id && a.dataset.state === state && 'true');
    }
    for (const el of writes) el.hidden = !writable;
    text(pause, info.paused ? 'Resume queue' : 'Pause queue');
    retryAll.hidden = !info.dead;
    if (info.dead_retention !== before && retention.value === retention.defaultValue) retention.value = retention.defaultValue = info.dead_retention?.replace(/(?<=[hm])(0m)?0s$/, '').replace(/^(\d+)h$/, (all, hours) => hours % 24 ? all : hours / 24 + 'd') ?? '';
    if (Date.now() < listAt) return;

    const { jobs, size, more } = await readJobs(queue, state, id, signal).catch(e => { if (id && e.code === 'not_found') return { jobs: [], size: 0 }; throw e; });
    if (signal.aborted) return;
    listAt = Date.now() + size / bytesPerMS;
    letters.update(jobs, j => j.id, j => [
      keyLink({ key: prefix + 'data/' + j.id }, j.id), num(j.attempts), h('span', { class: 'mono' }, j.payload),
      j.error ? keyLink({ key: prefix + 'error/' + j.id }, j.error) : '–', [id && j.state.replace('_', ' '), ...j.details].filter(Boolean).join(', ') || '–',
      !writable ? 'read-only' : h('div', { class: 'acts' },
        waits(j.state) && actionButton(j.state === 'dead' ? 'Retry' : 'Run now', { 'data-key': 'retry', 'aria-label': `${j.state === 'dead' ? 'Retry job' : 'Run now: job'} ${j.id}`, onclick: () => change('retry', queue, j) }),
        actionButton('Delete', { 'aria-label': `Delete job ${j.id}`, onclick: () => change('delete_job', queue, j) }))]);
    text(lettersNote, more ? `Showing ${num(jobs.length)} of ${some(info[state], 'job')}.` : !id && state === 'in_flight' && info.in_flight > jobs.length ? holdsGroup : jobs.length ? ''
      : id ? 'This queue has no such job. A job that has finished or was deleted is gone.' : `This queue has no ${states[state].toLowerCase()}.`);
    moreLetters.hidden = !more || jobList().limit === maxRows;
  }

  const page = poll(async signal => {
    const params = new URLSearchParams(location.search), id = params.get('job'), state = Object.hasOwn(states, params.get('state')) ? params.get('state') : 'dead';
    let name = params.get('queue'), failure;
    try {
      const got = await read('/v1/queues', { limit: queueList().limit }, { signal });
      if (signal.aborted) return;
      name ??= selected ?? got.queues.find(q => q.dead && q.name)?.name;
      queues.update(got.queues, q => nameOf(q, 'name'), q => [
        [q.name == null ? nameOf(q, 'name') : h('a', { href: address({ queue: q.name }), 'aria-current': q.name === name && 'true' }, visible(q.name)), q.paused && h('span', { class: 'warn' }, ' paused')],
        num(q.ready), num(q.in_flight), num(q.delayed), h('span', { class: q.dead > 0 && 'warn' }, num(q.dead)),
        num(q.blocked ?? 0), q.ready ? age(q.oldest_ready_seconds ?? 0) : '–',
        q.blocked ? age(q.oldest_blocked_seconds ?? 0) + (q.oldest_blocked_group ? `, group ${visible(q.oldest_blocked_group)}` : '') : '–']);
      text(queuesNote, got.queues.length ? '' : mayAll('read', 'keys', 'queues/') ? 'No queue has jobs. Add one with trivet queue enqueue.'
        : 'There are no queues with jobs that this token may read.');
      moreQueues.hidden = !got.next || queueList().limit === maxRows;
    } catch (e) { if (signal.aborted) return; failure = e; }
    const chosen = name !== selected && params.has('queue');
    if (name !== selected) { selected = name; info = {}; retention.value = retention.defaultValue = ''; for (const el of writes) el.hidden = true; }
    if (view !== (view = JSON.stringify([name, state, id]))) {
      listAt = 0; jobID.value = id ?? ''; moreLetters.hidden = true;
      letters.update([]);
      text(lettersNote, '');
    }
    dead.hidden = !name;
    if (failure) throw failure;
    if (!name) return;
    text(title, `${id ? 'One job' : states[state]} of ${visible(name)}`);
    attr(letters.el, 'aria-label', id ? 'Job' : states[state]);
    await showLetters(name, state, id, signal).catch(e => {
      listAt = 0;
      if (signal.aborted || !refusal(e)) throw e;
      text(lettersNote, whyUnread(e, 'this queue'));
    });
    if (chosen && !signal.aborted) reveal(title); // past a long list of queues
  }, 2000);
  return page;
}
