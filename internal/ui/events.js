// @ts-check
// The overview's list of recent events, and how new samples change it.
import { clock, h, list } from './dom.js';

/**
 * running says that the event's member took samples before and at that time, so it had neither stopped nor restarted.
 * @typedef {import('./types.js').ClusterEvent & { running?: boolean }} ClusterEvent
 */

const maxShown = 30;

/** Different witnesses can place one event in neighboring samples. */
const sameEventMS = 4000;

/** The longest time between two polls for which the second one dates a change of the membership. */
const datedMS = 10000;

/** @typedef {{ t: number[], nodes: Record<string, Record<string, unknown[]>>, events: ClusterEvent[] }} Samples */

/**
 * witnessesAt returns the members that have a sample of a time.
 * @param {Samples} samples
 * @param {number} time
 */
function witnessesAt({ t, nodes }, time) {
  const step = t.indexOf(time);
  return Object.keys(nodes).filter((id) => nodes[id].reads[step] != null);
}

/**
 * @param {Samples} samples
 * @returns {ClusterEvent[]}
 */
const withWitnesses = (samples) =>
  samples.events.map((event) => {
    const witnesses = witnessesAt(samples, event.t);
    const earlier = witnessesAt(samples, samples.t[samples.t.indexOf(event.t) - 1]);
    return { ...event, witnesses, running: witnesses.includes(event.node) && earlier.includes(event.node) };
  });

/**
 * mergeEvents adds the events of samples to those that were shown. A member loses its samples when it stops, so an
 * event stays unless the samples have more witnesses of its time. Those correct a member that was cut off.
 * @param {ClusterEvent[]} shown
 * @param {Samples} samples
 * @param {number} until the time of the last sample to use
 */
export function mergeEvents(shown, samples, until) {
  const kept = shown.filter(({ t, witnesses }) => !witnesses || witnessesAt(samples, t).length <= witnesses.length);
  /** @type {(a: ClusterEvent, b: ClusterEvent) => boolean} */
  const same = (a, b) =>
    a.kind === b.kind && a.node === b.node && a.term === b.term && Math.abs(a.t - b.t) <= sameEventMS;
  const added = withWitnesses(samples)
    .filter((event) => event.t <= until && !kept.some((old) => same(old, event)))
    // Only a leader's own samples say how it took over.
    .map((event) => ({ cause: shown.find((old) => same(old, event))?.cause, ...event }));
  return [...kept, ...added].sort((a, b) => a.t - b.t);
}

/**
 * @param {ClusterEvent} event
 * @param {number} members
 */
function describe({ kind, node, term, cause, running, witnesses = [] }, members) {
  const minority = witnesses.length > 0 && witnesses.length <= members / 2; // it may have been cut off itself
  if (kind === 'gone' && running) return `The others could not reach ${node}`;
  if (kind === 'gone') return `${node} stopped responding${minority ? ` to ${list(witnesses)}` : ''}`;
  if (kind === 'back') return `${node} started responding`;
  if (kind === 'restarted') return `${node} restarted`;
  if (kind === 'leaderless')
    return minority ? `${list(witnesses)} had no leader` : 'The cluster had no leader, so writes stopped';
  if (cause === 'reelection') return `${node} was elected again, term ${term}`;
  return `${node} took over${cause === 'transfer' ? ' by a transfer' : ''}, term ${term}`;
}

/**
 * eventRows returns the newest events first. Without events, it says what holds now.
 * @param {typeof import('./live.js').live} state
 * @param {string[]} silent the members that do not respond
 */
export function eventRows({ events, memberChanges, eventsSince, noLeader, gone, t, cluster }, silent) {
  /** @param {string} text */
  const note = (text) => h('li', { class: 'none' }, text);
  const members = cluster?.members.length ?? 0;
  const entries = [
    ...events.map((event) => ({ t: event.t, key: [event.kind, event.node], text: describe(event, members) })),
    ...memberChanges.map(({ since, t, node, what }) => ({
      t,
      key: [what, node],
      text: `${node} ${what}${t - since > datedMS ? ` at some time since ${clock(since)}` : ''}`,
    })),
  ].sort((a, b) => a.t - b.t);
  const rows = entries
    .slice(-maxShown)
    .reverse()
    .map(({ t, key, text }) => h('li', { 'data-key': [t, key].join() }, h('time', {}, clock(t)), text));
  if (rows.length) return [rows, entries.length > maxShown && note('Earlier events are not shown.')];
  if (noLeader) return note('This member has no leader.');
  if (silent.length) return note(`${list(silent)} ${silent.length > 1 ? 'do' : 'does'} not respond.`);
  if (gone || !eventsSince || !t.length) return note('No events are known.');
  return note(`Nothing since ${clock(eventsSince)}: no member failures or leader changes.`);
}
