/** @import { Api } from './api.js' */
/** @import { Trivet } from './client.js' */
/** @import { Compare, EveryOptions, Item, Op } from './types.js' */
import { segment } from './encoding.js';
import { closedError, describe, hasCode } from './errors.js';
import { firstOf, now, pause } from './time.js';

/**
 * A schedule's key expires at this time, so its remaining time tells the member's clock. This process's clock is never
 * used.
 */
const far = Date.UTC(2200, 0);
const longestSleep = 60_000;
/** A period that starts this much later than the next one was recorded by a wrong clock. */
const maxSkew = 60_000;
const retryTime = 1000;

/** @type {(trivet: Trivet, api: Api, queue: string, period: number, options: EveryOptions) => Promise<void>} */
export async function every(
  trivet,
  api,
  queue,
  period,
  {
    signal,
    onError = (/** @type {unknown} */ error) => console.error(`trivet: schedule ${queue}: ${describe(error)}`),
  },
) {
  if (!(Number.isSafeInteger(period) && period >= 1000))
    throw new RangeError('the period must be a whole number of milliseconds, and at least 1000');
  if (!segment(queue) || queue.includes('/'))
    throw new TypeError('the name of a queue must not be empty or have a slash');
  const stop = new AbortController();
  const abort = () => stop.abort();
  const stopped = firstOf(stop.signal, signal);
  api.closers.add(abort);
  try {
    for (let accepted = false; !signal?.aborted;) {
      if (stop.signal.aborted) throw closedError();
      let sleep = retryTime;
      try {
        sleep = await enqueueIfDue(trivet, queue, period, signal);
        accepted = true;
      } catch (error) {
        if (signal?.aborted) return;
        if (
          hasCode(error, 'closed') ||
          (!accepted && hasCode(error, 'unauthenticated', 'permission_denied', 'bad_request', 'bad_key'))
        )
          throw error;
        onError(error);
      }
      await pause(Math.min(sleep, longestSleep), stopped);
    }
  } finally {
    api.closers.delete(abort);
  }
}

/**
 * Enqueues the current period unless its start is recorded, and returns the time to the next look.
 * The clients in all languages share this protocol.
 * @type {(trivet: Trivet, queue: string, period: number, signal?: AbortSignal) => Promise<number>}
 */
async function enqueueIfDue(trivet, queue, period, signal) {
  const key = `schedules/${queue}`;
  /** @type {(item: Item | undefined, start: number, ...more: Op[]) => Promise<boolean>} */
  const record = async (item, start, ...more) => {
    /** @type {Compare} */
    const unchanged = { key, target: 'mod_revision', op: '==', number: item?.modRevision ?? 0 };
    return (
      await trivet.txn(
        { if: [unchanged], then: [{ op: 'put', key, json: start, expires_at: new Date(far) }, ...more] },
        { signal },
      )
    ).succeeded;
  };
  let item = await trivet.get(key, { signal });
  if (item?.remaining === undefined) {
    await record(item, lastStart(item));
    item = await trivet.get(key, { signal });
  }
  if (item?.remaining === undefined)
    throw new Error(`the key ${key} has lost its expiry: another program may be writing it`);
  const time = far - item.remaining;
  const start = time - (time % period);
  const last = lastStart(item);
  const end = now() + start + period - time;
  if (
    (last < start || last > time + period + maxSkew) &&
    !(await record(item, start, { op: 'enqueue', queue, json: start }))
  )
    return 0;
  return end - now();
}

/** @param {Item | undefined} item */
const lastStart = (item) => (Number.isSafeInteger(item?.value) ? Number(item?.value) : 0);
