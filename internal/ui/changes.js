// @ts-check
// Reads the changes of keys from the cluster's history.
import { Problem, call, frames, refusal } from './api.js';
import { poll } from './poll.js';

/** @import { Failure, WatchFrame } from './types.js' */

const pollMS = 500;

/**
 * A Cursor is the position of a watch. revision is null before the first response, and -1 to begin with the oldest
 * change that the cluster has. currentAt is when the watch last caught up.
 * @typedef {{ revision: number | null, currentAt?: number }} Cursor
 */

/**
 * changes delivers every change after a cursor, and advances that cursor. If the cluster no longer has the next
 * changes, take gets a gap, and then what the cluster still has. It returns the function that ends the watch.
 * @param {object} query
 * @param {Cursor} cursor
 * @param {(frame: WatchFrame) => void} take
 * @param {(error?: Failure) => void} state is called after each attempt. None follows a refusal.
 * @param {object} [options]
 * @param {boolean} [options.whileHidden] whether to continue in a hidden tab
 */
export function changes(query, cursor, take, state, { whileHidden = false } = {}) {
  let failed = false;

  /** @param {AbortSignal} signal */
  async function catchUp(signal) {
    // A member without a leader would occupy the connection for seconds before it gives up.
    if (failed && !(await call('/v1/status', { signal })).leader) throw new Problem({ code: 'no_leader' }, 503);
    const after = cursor.revision;
    const from = after === null ? {} : after < 0 ? { oldest: true } : { from_revision: after + 1 };
    for await (const frame of frames({ ...query, ...from }, signal)) {
      if (signal.aborted) return;
      cursor.revision = Math.max(cursor.revision ?? 0, frame.revision);
      if (frame.type === 'change') take(frame);
    }
    cursor.currentAt = Date.now();
  }

  /** @param {AbortSignal} signal */
  async function attempt(signal) {
    try {
      await catchUp(signal);
      failed = false;
      if (!signal.aborted) state();
    } catch (thrown) {
      if (signal.aborted) return;
      const error = /** @type {Failure} */ (thrown);
      if (error.code === 'compacted' || error.code === 'future_revision') {
        if (cursor.revision !== -1) take({ type: 'gap', rewound: error.code === 'future_revision' });
        cursor.revision = -1;
        return;
      }
      failed = true;
      state(error);
      if (!refusal(error)) throw error;
      watch.end();
    }
  }

  const watch = poll(attempt, pollMS, { whileHidden, currentAt: cursor.currentAt });
  return watch.end;
}
