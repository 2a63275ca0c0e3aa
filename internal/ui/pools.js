import { h, appendAll, text, num, some } from './dom.js';
import { call, fresh } from './api.js';
import { poll } from './poll.js';
import { may, mayAll } from './access.js';

// A pool as a grid: a row for each instance, a square for each partition that it owns. What moves is marked.
export function open(main) {
  const names = h('nav', { class: 'choose', 'aria-label': 'Pools' }), body = h('div'), note = h('p', { class: 'soft', role: 'status' });
  const scoped = !mayAll('read', 'pools', '');
  main.append(h('div', { class: 'narrow' }, h('h1', {}, 'Pools'), names, note, body));
  let shown;
  const chosen = () => new URLSearchParams(location.search).get('pool');
  const drain = async (pool, id, owned) => {
    if (!confirm(`Drain ${id}? It gives its ${some(owned, 'partition')} to the others, and gets none until it joins again.`)) return;
    await call(`/v1/pools/${encodeURIComponent(pool)}/instances/${encodeURIComponent(id)}/drain`, { method: 'POST' }).catch(e => text(note, e.message));
    polling.go();
  };
  const draw = p => {
    const owned = Map.groupBy(p.owners, o => o.owner);
    if (shown !== p.name) { shown = p.name; body.replaceChildren(); }
    const free = p.partitions - p.owners.length;
    text(note, `${some(p.partitions, 'partition')}, ${some(p.instances.length, 'instance')}${free ? `, ${num(free)} without an owner` : ''}`);
    const row = i => {
      const mine = owned.get(i.id) ?? [], state = i.drain || i.state;
      return h('section', { class: 'instance' + (i.state === 'ready' ? '' : ' moving') },
        h('h2', {}, i.id, h('span', {}, ` ${i.address}  ·  ${state}  ·  ${some(mine.length, 'partition')}${i.releasing ? `, ${num(i.releasing)} asked back` : ''}`),
          i.state === 'ready' && may('write', 'pools', p.name + '/') && h('button', { onclick: () => drain(p.name, i.id, mine.length) }, 'Drain')),
        h('ol', { class: 'partitions', 'aria-label': `Partitions of ${i.id}` }, mine.map(o =>
          h('li', { class: o.state, title: `partition ${o.partition}, token ${o.token}${o.state === 'releasing' ? ', asked back' : ''}` }))));
    };
    body.replaceChildren(appendAll(new DocumentFragment(), p.instances.map(row)));
  };
  const polling = poll(async signal => {
    const stale = fresh.stale ? '?consistency=stale' : '';
    try {
      const pools = (await call('/v1/pools' + stale, { signal })).pools;
      const name = chosen() ?? pools[0]?.name;
      names.replaceChildren(appendAll(new DocumentFragment(), pools.map(p => h('a', { href: '/ui/pools?' + new URLSearchParams({ pool: p.name }), 'aria-current': p.name === name && 'page' }, p.name))));
      if (!name) { body.replaceChildren(); text(note, scoped ? 'There are no pools that this token may read.' : 'There are no pools. Create one with trivet pool create NAME.'); }
      else draw(await call(`/v1/pools/${encodeURIComponent(name)}${stale}`, { signal }));
    } catch (e) {
      if (signal.aborted) return;
      if (chosen() && chosen() !== shown) body.replaceChildren();
      text(note, e.message);
    }
  }, 1000);
  return polling;
}
