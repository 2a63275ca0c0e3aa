import { h, text, attr, size } from './dom.js';

// Each returns a member's usage and limit in bytes. A value is missing or 0 if the member does not report it.
export const memory = ({ resources: r }) => ({ used: r?.memory_bytes, limit: r?.memory_limit_bytes });
export const disk = ({ resources: r }) => ({ used: r?.disk_size_bytes - r?.disk_free_bytes, limit: r?.disk_size_bytes, full: r?.disk_full });
// A tenth of a large disk is still plenty.
export const nearlyFull = ({ used, limit, full }) => full || limit > 0 && limit - used < Math.min(limit / 10, 2 ** 30);

// usageCell returns a table cell that shows such a pair as text and as a bar.
export function usageCell(label) {
  const amount = h('span'), bar = h('div', { class: 'usage' }), el = h('td', { 'data-label': label }, amount, bar);
  return { el, update({ used, limit, full }) {
    text(amount, used ? size(used) + (limit ? ` of ${size(limit)}` : '') : '–');
    attr(el, 'class', nearlyFull({ used, limit, full }) && 'warn');
    bar.hidden = !used || !limit;
    bar.style.setProperty('--used', 100 * used / limit + '%');
  } };
}
