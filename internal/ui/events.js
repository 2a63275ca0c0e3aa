// @ts-check
// The overview's list of recent events.
import { clock, h, list } from './dom.js';

/** @import { ClusterEvent } from './types.js' */

const maxShown = 30;

/** @param {ClusterEvent} event */
function describe({ kind, node, term, cause }) {
  if (kind === 'gone') return `${node} stopped responding`;
  if (kind === 'back') return `${node} started responding`;
  if (kind === 'leaderless') return 'The cluster had no leader, so writes stopped';
  if (cause === 'reelection') return `${node} was elected again, term ${term}`;
  return `${node} took over${cause === 'transfer' ? ' by a transfer' : ''}, term ${term}`;
}

/**
 * eventRows returns the newest events first. Without events, it says what holds now.
 * @param {typeof import('./live.js').live} state
 * @param {string[]} silent the members that do not respond
 */
export function eventRows({ events, eventsSince, noLeader, gone, t }, silent) {
  /** @param {string} text */
  const note = (text) => h('li', { class: 'none' }, text);
  const rows = events
    .slice(-maxShown)
    .reverse()
    .map((event) =>
      h('li', { 'data-key': [event.t, event.kind, event.node].join() }, h('time', {}, clock(event.t)), describe(event)),
    );
  if (rows.length) return [rows, events.length > maxShown && note('Earlier events are not shown.')];
  if (noLeader) return note('No leader.');
  if (silent.length) return note(`${list(silent)} ${silent.length > 1 ? 'do' : 'does'} not respond.`);
  if (gone || !eventsSince || !t.length) return note('No events are known.');
  return note(`Nothing since ${clock(eventsSince)}: no member failures or leader changes.`);
}
