/** @import { ApiOptions } from './api.js' */
import { hasCode } from './errors.js';
import { now, pause } from './time.js';

/**
 * @typedef {object} Holding A lock or a job.
 * @property {number} ttl
 * @property {number} since When the request that acquired it was sent. It cannot expire earlier than a TTL after that.
 * @property {(options: ApiOptions) => Promise<unknown>} renew
 * @property {AbortSignal} stop
 * @property {(cause: unknown) => void} lost Called if the cluster says so.
 * @property {(outage: unknown) => void} overdue Called while it may have expired, from a tenth of the TTL before that.
 *   It gets the error of a renewal that had enough time. Without one, the delay was this process's own.
 */

/**
 * Starts to renew a holding three times per TTL. One that may have been granted long ago is renewed first.
 * @param {Holding} holding
 * @returns {Promise<() => boolean>} reports whether a whole TTL has passed without a renewal
 */
export async function keepAlive({ ttl, since, renew, stop, lost, overdue }) {
  const once = async (/** @type {number} */ timeout) => {
    const sent = now();
    await renew({ repeatable: true, urgent: true, signal: stop, timeout });
    since = sent;
  };
  if (now() - since > ttl / 3) await once(ttl * 0.9);
  void (async () => {
    // A slow first renewal can leave too little time for the next one.
    /** @type {unknown} */
    let outage = now() - since > ttl / 2 ? new Error('the cluster responded slowly') : undefined;
    while (await pause(since + ttl / 3 - now(), stop)) {
      const left = since + ttl * 0.9 - now();
      if (left <= 0) overdue(outage);
      try {
        await once(left > 0 ? left : ttl / 2);
        outage = undefined;
      } catch (error) {
        if (stop.aborted) return;
        if (hasCode(error, 'guard_failed', 'job_lost', 'closed')) return lost(error);
        if (left > ttl / 3) outage = error;
        if (!hasCode(error, 'unavailable')) await pause(Math.min(ttl / 20, 500), stop);
      }
    }
  })();
  return () => now() - since >= ttl;
}
