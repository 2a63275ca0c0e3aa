import { read, leaseID } from './api.js';

const unitMS = { d: 864e5, h: 36e5, m: 6e4, s: 1e3, ms: 1 };
export const parseDuration = d => [...d.matchAll(/([\d.]+)(ms|[dhms])/g)].reduce((sum, [, n, unit]) => sum + n * unitMS[unit], 0);

// duration returns the two largest units of a duration: 8759h59m58s is "364 d 23 h".
export function duration(d) {
  const ms = parseDuration(d), parts = [[ms / unitMS.d, 'd'], [ms / unitMS.h % 24, 'h'], [ms / unitMS.m % 60, 'min'], [ms / unitMS.s % 60, 's']];
  const first = parts.findIndex(([n]) => n >= 1);
  return first < 0 ? 'under 1 s' : parts.slice(first, first + 2).filter(([n]) => n >= 1).map(([n, unit]) => `${Math.floor(n)} ${unit}`).join(' ');
}

function roughly(ms) {
  const [unit, name] = [[unitMS.d, 'days'], [unitMS.h, 'h'], [unitMS.m, 'min']].find(([unit]) => ms >= 2 * unit) ?? [unitMS.s, 's'];
  return `${Math.round(ms / unit)} ${name}`;
}

// expiry says when a lease ends unless it is renewed. It returns '' if the lease cannot be read, for example because it belongs to another token.
export async function expiry(lease) {
  try {
    const info = await read(`/v1/leases/${leaseID(lease)}`, { limit: 1 }), left = parseDuration(info.remaining);
    const outage = info.deadline || info.expires_at ? 'keeps running' : 'pauses';
    return `expires in ${roughly(left)} (${new Date(Date.now() + left).toLocaleString('en-GB', { dateStyle: 'medium', timeStyle: 'short' })}; the time ${outage} during an outage)`;
  } catch { return ''; }
}
