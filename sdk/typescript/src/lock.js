/** @import { Api } from './api.js' */
/** @import { Attempt } from './member.js' */
/** @import { Lock, LockOptions } from './types.js' */
import { randomUUID } from 'node:crypto';
import { duration, parse, segment } from './encoding.js';
import { hasCode, TrivetError } from './errors.js';
import { keepAlive } from './renewal.js';
import { now } from './time.js';

/** An idempotency key identifies a place in the lock's queue for ten minutes. */
const longestWait = 300_000;

/** @type {(api: Api, name: string, options: LockOptions) => Promise<Lock>} */
export async function lock(api, name, { ttl = 10_000, wait = 0, owner, timeout, signal }) {
  if (!(ttl >= 1000 && wait >= 0)) throw new RangeError('the TTL must be at least 1000 ms, and the wait must not be negative');
  const path = `/v1/locks/${segment(name)}`, end = now() + wait;
  const free = (/** @type {number} */ token) => api.send('DELETE', path, { query: { token }, repeatable: true, urgent: true, timeout }).then(() => {}, () => {});
  const tokenOf = (/** @type {Attempt} */ { body }) => /** @type {{token: number}} */ (parse(body.toString())).token;
  for (;;) {
    const since = now(), part = Math.min(Math.max(end - since, 0), longestWait), held = new AbortController();
    let token = 0;
    try {
      token = tokenOf(await api.send('POST', path, {
        body: { ttl: duration(ttl), wait: duration(part), owner }, headers: { 'idempotency-key': randomUUID() }, wait: part, timeout, signal,
        // The request keeps its place after the caller has given up.
        unused: (attempt) => { if (held.signal.aborted) void free(tokenOf(attempt)); },
      }));
      const lost = (/** @type {unknown} */ cause) => held.abort(new TrivetError({ code: 'lock_lost', detail: `the lock ${name} could not be renewed` }, { cause }));
      await keepAlive({ ttl, since, stop: held.signal, lost, overdue: lost, renew: (options) => api.send('PUT', path, { ...options, body: { token } }) });
      // The wait for the next renewal must not keep the process of a closed client alive.
      const closed = () => lost(new Error('the client is closed'));
      if (!held.signal.aborted) api.closers.add(closed);
      held.signal.addEventListener('abort', () => api.closers.delete(closed));
      return { name, token, signal: held.signal, release: () => { held.abort(); return free(token); } };
    } catch (error) {
      held.abort();
      if (token) void free(token);
      if (!hasCode(error, 'locked') || now() >= end) throw error;
    }
  }
}
