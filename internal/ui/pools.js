// @ts-check
// The Pools page: a row for each instance of a pool, and a square for each partition that the instance owns.
import { may, mayAll } from './access.js';
import { NotDone, act, actionButton } from './action.js';
import { call, read } from './api.js';
import { h, list, num, some, visible } from './dom.js';
import { patch } from './patch.js';
import { poll } from './poll.js';

/**
 * @typedef {{ id: string, address: string, weight: number, state: string, owned: number, releasing: number }} Instance
 * @typedef {{ partition: number, owner: string, token: number, state: string }} Owner
 * @typedef {{ id: string, down?: { instance: string, reason: string }[] }} Follower
 * @typedef {{ name: string, partitions: number, instances: Instance[], owners: Owner[], followers?: Follower[] }} Pool
 */

const undoChecks = 8;
const undoCheckMS = 250;

/** @param {string} name */
const pathOf = (name) => '/v1/pools/' + encodeURIComponent(name);

/**
 * readHolds returns the instance IDs that stay drained after a restart. A pool has at most 1,000.
 * @param {string} name
 * @param {AbortSignal} signal
 * @returns {Promise<string[]>}
 */
async function readHolds(name, signal) {
  const prefix = `pools/${name}/holds/`;
  const { items } = await read('/v1/kv', { prefix, keys_only: true, limit: 1000 }, { signal });
  return items.map((/** @type {{ key: string }} */ { key }) => key.slice(prefix.length));
}

/**
 * numbersOf lists the numbers of partitions, with a range for consecutive ones: "0–3, 7".
 * @param {Owner[]} owners
 */
function numbersOf(owners) {
  const sorted = owners.map(({ partition }) => partition).sort((a, b) => a - b);
  const runs = Map.groupBy(sorted, (partition, i) => partition - i);
  return [...runs.values()].map((run) => (run.length > 1 ? `${run[0]}–${run.at(-1)}` : run[0])).join(', ');
}

/**
 * downReports returns what the load balancers report as down, by instance ID.
 * @param {Pool} pool
 */
function downReports({ followers = [] }) {
  const reports = followers.flatMap(({ id, down = [] }) => down.map((report) => ({ ...report, follower: id })));
  return Map.groupBy(reports, (report) => report.instance);
}

/**
 * @param {Pool} pool
 * @param {Instance} instance
 */
function effectOfDrain(pool, instance) {
  const others = pool.instances.filter((other) => other !== instance && other.state === 'ready');
  if (!others.length)
    return 'No other instance is ready, so no partition will have an owner, and no instance will get requests.';
  const down = downReports(pool);
  const warning = others.every((other) => down.has(other.id)) ? ', but they are all reported down' : '';
  return `It gives its ${some(instance.owned, 'partition')} to the others${warning}.`;
}

/** @type {(pool: Pool, instance: Instance) => string} */
const drainPath = (pool, instance) => `${pathOf(pool.name)}/instances/${encodeURIComponent(instance.id)}/drain`;

/**
 * @param {Pool} pool
 * @param {Instance} instance
 */
async function drain(pool, instance) {
  const undo = 'Press "Undo drain" to return it to service.';
  if (!confirm(`Drain ${instance.id}? ${effectOfDrain(pool, instance)} ${undo}`)) return;
  await act(`The drain of ${instance.id}`, 'started', async () => {
    await call(drainPath(pool, instance), { method: 'POST' });
    return undo;
  });
}

/**
 * undoDrain ends a drain. The cluster does not know whether an instance is stopping, but one that is drains itself
 * again, so the outcome is known only after a moment.
 * @param {Pool} pool
 * @param {Instance} instance
 */
async function undoDrain(pool, instance) {
  const state = async () => {
    /** @type {Pool} */
    const { instances } = await call(pathOf(pool.name));
    return instances.find(({ id }) => id === instance.id)?.state;
  };
  await act(`The drain of ${instance.id}`, 'undone', async () => {
    if ((await state()) === 'ready') throw new NotDone('It had already ended');
    await call(drainPath(pool, instance), { method: 'DELETE' });
    for (let i = 0; i < undoChecks; i++) {
      await new Promise((resolve) => setTimeout(resolve, undoCheckMS));
      const now = await state().catch(() => 'unknown');
      if (now === 'unknown') return 'Whether the instance stays in service could not be checked.';
      if (!now) throw new NotDone('The instance has left the pool');
      if (now !== 'ready') throw new NotDone('The instance was drained again at once, as happens while it is stopping');
    }
  });
}

/**
 * @param {Pool} pool
 * @param {string[]} holds
 * @param {() => void} refresh
 */
function instanceRows(pool, holds, refresh) {
  const owners = Map.groupBy(pool.owners, (owner) => owner.owner);
  const reports = downReports(pool);
  return pool.instances.map((instance) => {
    const ready = instance.state === 'ready';
    const down = reports.get(instance.id) ?? [];
    const facts = [
      instance.address !== instance.id && instance.address,
      ready && down.length ? 'down' : instance.state,
      holds.includes(instance.id) && 'held: stays drained after a restart',
      `weight ${num(instance.weight)}`,
      some(instance.owned, 'partition') + (instance.releasing ? `, ${num(instance.releasing)} asked back` : ''),
    ];
    const onclick = () => (ready ? drain : undoDrain)(pool, instance).then(refresh);
    const button = may('write', 'pools', pool.name + '/') && actionButton(ready ? 'Drain' : 'Undo drain', { onclick });
    const owned = owners.get(instance.id) ?? [];
    const releasing = owned.filter(({ state }) => state === 'releasing');
    const squares = owned.map(({ partition, token, state }) =>
      h('li', {
        class: state,
        title: `partition ${partition}, token ${token}${state === 'releasing' ? ', asked back' : ''}`,
      }),
    );
    return h(
      'section',
      { 'data-key': `${pool.name}/${instance.id}`, class: 'instance' + (ready && !down.length ? '' : ' troubled') },
      h('h2', {}, instance.id, h('span', {}, ' ' + facts.filter(Boolean).join('  ·  ')), button),
      down.map(({ follower, reason }) =>
        h('p', { class: 'asof' }, `The load balancer ${visible(follower)} reports it down: ${reason}`),
      ),
      h('ol', { class: 'partitions', 'aria-label': `Partitions of ${instance.id}` }, squares),
      owned.length > 0 && h('p', { class: 'soft note' }, `Partition${owned.length > 1 ? 's' : ''} ${numbersOf(owned)}`),
      releasing.length > 0 && h('p', { class: 'soft note' }, `Asked back: ${numbersOf(releasing)}`),
    );
  });
}

/**
 * @param {Pool} pool
 * @param {string[]} holds
 */
function summary({ partitions, instances, owners }, holds) {
  const unowned = partitions - owners.length;
  const absent = holds.filter((held) => !instances.some(({ id }) => id === held));
  return [
    `${some(partitions, 'partition')}, ${some(instances.length, 'instance')}`,
    unowned > 0 && `, ${num(unowned)} without an owner`,
    absent.length > 0 && `. Held and not running: ${list(absent)}`,
  ];
}

/** @param {string | undefined} name */
function whyNoPool(name) {
  const restricted = !mayAll('read', 'pools', '');
  if (name) return `The pool ${name} does not exist${restricted ? ', or this token may not read it' : ''}.`;
  return restricted
    ? 'There are no pools that this token may read.'
    : 'There are no pools. Create one with trivet pool create NAME.';
}

/**
 * @param {HTMLElement} main
 * @returns {import('./types.js').Page}
 */
export function open(main) {
  const links = h('nav', { class: 'choose', 'aria-label': 'Pools' });
  const note = h('p', { class: 'soft', role: 'status' });
  const instances = h('div');
  main.append(h('div', { class: 'narrow' }, h('h1', {}, 'Pools'), links, note, instances));
  /**
   * The pool that is shown if the address names none. A newer pool does not take its place.
   * @type {string | undefined}
   */
  let first;
  /** @type {string | undefined} */
  let shown;
  /** @type {string[]} */
  let names = [];

  const page = poll(async (/** @type {AbortSignal} */ signal) => {
    const wanted = new URLSearchParams(location.search).get('pool');
    try {
      names = (await read('/v1/pools', {}, { signal })).pools.map((/** @type {Pool} */ pool) => pool.name);
      const name = wanted ?? (first ??= names[0]);
      /** @type {[Pool | null, string[]]} */
      const [pool, holds] = names.includes(name)
        ? await Promise.all([read(pathOf(name), {}, { signal }), readHolds(name, signal)])
        : [null, []];
      /** @param {string} other */
      const link = (other) =>
        h(
          'a',
          {
            'data-key': other,
            href: '/ui/pools?' + new URLSearchParams({ pool: other }),
            'aria-current': other === name && 'page',
          },
          other,
        );
      patch(links, names.map(link));
      note.className = pool && pool.owners.length < pool.partitions ? 'asof' : 'soft';
      patch(note, pool ? summary(pool, holds) : whyNoPool(name));
      patch(instances, pool && instanceRows(pool, holds, page.go));
      shown = name;
    } catch (error) {
      if (!signal.aborted && (wanted ?? first) !== shown) for (const part of [note, instances]) patch(part);
      throw error;
    }
  }, 1000);
  return {
    go() {
      if (!names.includes(first ?? '')) first = undefined;
      void page.go();
    },
    end: page.end,
  };
}
