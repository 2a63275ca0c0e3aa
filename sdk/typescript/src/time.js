export const now = () => performance.now();

/** How often a waiting call looks at its signal and its member. */
export const tick = 100;

/**
 * Waits for the time, or until the signal is aborted, and reports whether the time has passed.
 * @param {number} ms
 * @param {AbortSignal} [signal]
 * @returns {Promise<boolean>}
 */
export function pause(ms, signal) {
  return new Promise((resolve) => {
    if (signal?.aborted) return resolve(false);
    const end = now() + ms;
    const finish = () => {
      clearTimeout(timer);
      signal?.removeEventListener('abort', finish);
      resolve(!signal?.aborted);
    };
    // A longer timer would overflow, and fire at once.
    /** @returns {NodeJS.Timeout} */
    const start = () => (end - now() > 2 ** 30 ? setTimeout(() => { timer = start(); }, 2 ** 30) : setTimeout(finish, Math.max(end - now(), 0)));
    let timer = start();
    signal?.addEventListener('abort', finish);
  });
}

/** Returns a signal that is aborted with the first of these. @param {(AbortSignal | undefined)[]} signals */
export const firstOf = (...signals) => AbortSignal.any(signals.filter((signal) => signal !== undefined));

/** Wakes the one loop that waits on it. */
export class Bell {
  ring = () => {};

  /**
   * After the time has passed, pending I/O is handled first: a stalled process must not take its own delay for a member's.
   * @param {number} ms
   * @returns {Promise<void>}
   */
  wait(ms) {
    return new Promise((resolve) => {
      const timer = setTimeout(() => setImmediate(resolve), Math.max(ms, 0));
      this.ring = () => { clearTimeout(timer); resolve(); };
    });
  }
}
