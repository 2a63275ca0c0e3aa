import { call, fresh, leaseID } from './api.js';

const unitMS = { d: 864e5, h: 36e5, m: 6e4, s: 1e3, ms: 1 };
export const parseDuration = d => [...d.matchAll(/([\d.]+)(ms|[dhms])/g)].reduce((sum, [, n, unit]) => sum + n * unitMS[unit], 0);

function roughly(ms) {
  const [unit, name] = [[unitMS.d, 'days'], [unitMS.h, 'h'], [unitMS.m, 'min']].find(([unit]) => ms >= 2 * unit) ?? [unitMS.s, 's'];
  return `${Math.round(ms / unit)} ${name}`;
}

// expiry says when a lease ends unless it is renewed. It returns '' if the lease cannot be read, for example because it belongs to another token.
export async function expiry(lease) {
  try {
    const left = parseDuration((await call(`/v1/leases/${leaseID(lease)}?limit=1${fresh.stale ? '&consistency=stale' : ''}`)).remaining);
    return `expires in ${roughly(left)} (${new Date(Date.now() + left).toLocaleString('en-GB', { dateStyle: 'medium', timeStyle: 'short' })})`;
  } catch { return ''; }
}
