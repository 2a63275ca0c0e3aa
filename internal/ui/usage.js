// @ts-check
// The pane that ranks the folders of a prefix by their use of a quota, or by size. The member scans every key for it,
// so it is read only on request.
import { base64, bytes, read, whyUnread } from './api.js';
import { clock, h, nameOf, num, size, some, visible } from './dom.js';
import { patch } from './patch.js';
import { remembered } from './place.js';
import { table } from './table.js';

/** @import { Failure, Page, Usage } from './types.js' */

const foldersPerRequest = 10000;
const scanSeconds = 30;
const maxRows = 200;
/** The member's threshold for near_limit, which does not count evictable keys either. */
const nearShare = 0.8;

/** @param {Usage} usage */
const bytesOf = ({ bytes, quota }) => Math.max(bytes, quota?.used_bytes ?? 0);
/** @param {Usage} usage */
const shareOf = ({ quota }) => (quota ? (quota.used_bytes - (quota.evictable_bytes ?? 0)) / quota.limit_bytes : -1);
/** @type {(part: number, whole: number) => string} */
const percent = (part, whole) => `${Math.floor((100 * part) / whole)}%`;

/** @param {Usage} usage */
export const nearQuota = (usage) => shareOf(usage) >= nearShare;

/**
 * brief returns a folder's size and quota, and the percentage if it is near that quota.
 * @param {Usage} usage
 */
export function brief(usage) {
  const { quota } = usage;
  if (!quota) return size(usage.bytes);
  const share = nearQuota(usage) ? ', ' + percent(quota.used_bytes, quota.limit_bytes) : '';
  return `${size(bytesOf(usage))} of ${size(quota.limit_bytes)}${share}`;
}

/** @type {Record<string, (a: Usage, b: Usage) => number>} */
const orders = {
  Fullest: (a, b) => shareOf(b) - shareOf(a) || bytesOf(b) - bytesOf(a),
  Largest: (a, b) => bytesOf(b) - bytesOf(a),
};

/**
 * scan returns the totals of a prefix, and the folders that come first in any order.
 * @param {string} prefix
 * @param {AbortSignal} signal
 */
async function scan(prefix, signal) {
  const query = { prefix, delimiter: '/', usage: true, count_only: true, limit: foldersPerRequest };
  const options = { signal, timeout: (scanSeconds + 1) * 1000 };
  const found = { at: Date.now(), folders: 0, near: 0, bytes: 0, top: /** @type {Usage[]} */ ([]) };
  const other = { keys: 0, bytes: 0 };
  for (let after = {}; ;) {
    /** @type {{ usage: Usage[], item_usage?: Usage, next?: string }} */
    const page = await read('/v1/kv', { ...query, ...after, timeout: scanSeconds + 's' }, options);
    other.keys += page.item_usage?.keys ?? 0;
    other.bytes += page.item_usage?.bytes ?? 0;
    found.folders += page.usage.length;
    found.near += page.usage.filter(nearQuota).length;
    for (const folder of page.usage) found.bytes += bytesOf(folder);
    const all = found.top.concat(page.usage);
    found.top = [...new Set(Object.values(orders).flatMap((order) => all.toSorted(order).slice(0, maxRows)))];
    const last = page.usage.at(-1);
    if (!page.next || !last) break;
    after = { after64: base64(bytes(last.prefix, last.prefix64)) }; // unlike a cursor, it does not expire
  }
  found.bytes += other.bytes;
  if (other.keys) found.top.push(other);
  return found;
}

/** @param {string} prefix */
export const usageAddress = (prefix) => '/ui/keys?' + new URLSearchParams({ in: prefix, usage: '' });

/** @param {Usage} usage */
function quotaUsed(usage) {
  if (!usage.quota) return '–';
  const { used_bytes: used, limit_bytes: limit, evictable_bytes: evictable, counting } = usage.quota;
  const meter = h('progress', { max: limit, value: used, 'aria-hidden': 'true' });
  const notes = [percent(used, limit), evictable && `${percent(evictable, limit)} evictable`, counting && 'counting'];
  return h('span', { class: nearQuota(usage) && 'warn' }, meter, notes.filter(Boolean).join(', '));
}

/**
 * openUsage fills the pane with the usage of a prefix.
 * @param {HTMLElement} pane
 * @param {string} prefix
 * @param {HTMLElement} back the button that leads back to the list
 * @returns {Page}
 */
export function openUsage(pane, prefix, back) {
  const head = h('div');
  const folders = table('Usage', ['Folder', 'Key count', 'Size', 'Quota', 'Used']);
  const foot = h('p', { class: 'soft note' });
  const title = h('h1', {}, h('span', {}, 'Usage of '), prefix ? visible(prefix) : 'all keys');
  pane.replaceChildren(
    h('div', { class: 'title' }, back, title),
    head,
    h('div', { class: 'ranking', tabindex: 0, role: 'group', 'aria-label': 'Folders' }, folders.el, foot),
  );
  const chosen = remembered('usage', () => ({ order: 'Fullest' }));
  const ended = new AbortController();
  /** @type {Awaited<ReturnType<typeof scan>> | undefined} */
  let found;
  let error = '';
  let reading = false;

  async function refresh() {
    if (reading) return;
    reading = true;
    draw();
    try {
      found = await scan(prefix, ended.signal);
      error = '';
    } catch (thrown) {
      error = `The usage cannot be read: ${whyUnread(/** @type {Failure} */ (thrown), 'all of these keys')}`;
    }
    reading = false;
    draw();
  }

  /** @param {Usage} usage */
  function name(usage) {
    if (usage.prefix == null) return usage.prefix64 ? nameOf(usage, 'prefix') : 'Keys in no folder';
    const label = visible(usage.prefix.slice(prefix.lastIndexOf('/') + 1));
    return h('a', { class: 'mono', href: usageAddress(usage.prefix) }, label);
  }

  /** @param {string} order */
  function tab(order) {
    const onclick = () => {
      chosen.order = order;
      draw();
    };
    return h('button', { 'aria-pressed': String(order === chosen.order), onclick }, order);
  }

  function draw() {
    const rows = found?.top.toSorted(orders[chosen.order]).slice(0, maxRows) ?? [];
    const hasQuotas = !!found?.top.some((usage) => usage.quota);
    const facts = found && [
      some(found.folders, 'folder'),
      size(found.bytes),
      hasQuotas && `${num(found.near)} at 80% of ${found.near === 1 ? 'its' : 'their'} quota or more`,
      `as of ${clock(found.at)}`,
    ];
    patch(
      head,
      h('p', { class: 'meta', role: 'status' }, facts?.filter(Boolean).join('  ·  ')),
      h('p', { class: 'said' }, error),
      h(
        'div',
        { class: 'bar' },
        h('div', { class: 'tabs', role: 'group', 'aria-label': 'Order' }, hasQuotas && Object.keys(orders).map(tab)),
        h('div', { class: 'acts' }, h('button', { onclick: refresh }, reading ? 'Reading…' : 'Refresh')),
      ),
    );
    folders.update(
      rows,
      (usage) => usage.prefix ?? usage.prefix64 ?? '',
      (usage) => [name(usage), num(usage.keys), size(bytesOf(usage)), size(usage.quota?.limit_bytes), quotaUsed(usage)],
    );
    patch(foot, !!found && found.folders > maxRows && `The first ${maxRows} are shown. trivet usage lists all.`);
  }

  void refresh();
  return { end: () => ended.abort() };
}
