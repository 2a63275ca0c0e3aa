import { abortedError, TrivetError } from './errors.js';
import { now, tick } from './time.js';

/** The most time before its deadline in which a transaction starts no request. */
const longestMargin = 100;
/** A longer timer would overflow, and fire at once. */
const longestTimer = 2 ** 31 - 1;

/** The timeout and the signal of a transaction. It keeps track of what has used the time, so that its error is true. */
export class TxLimit {
  conflicts = 0;
  /** The time for which the latest attempt's function has run while it had no read in flight. */
  #ownTime = 0;
  /** Set while that time passes. @type {number | undefined} */
  #since;

  /**
   * @param {number} timeout
   * @param {AbortSignal} [signal]
   */
  constructor(timeout, signal) {
    this.timeout = timeout;
    this.deadline = now() + timeout;
    this.signal = signal;
  }

  /** Returns the options of a request. It fails shortly before the deadline, when a commit would end with an unknown outcome. */
  ofRequest() {
    const timeout = this.deadline - now();
    if (timeout <= Math.min(this.timeout / 20, longestMargin)) throw this.#expired();
    return { timeout, signal: this.signal };
  }

  /** Says whether the time from now on is the function's own. @param {boolean} own */
  charge(own) {
    if (this.#since !== undefined) this.#ownTime += now() - this.#since;
    this.#since = own ? now() : undefined;
  }

  /**
   * Calls the function of an attempt. At the deadline or the signal, it stops waiting, and passes its error to `abandon`.
   * @type {<R>(body: () => Promise<R>, abandon: (error: TrivetError) => void) => Promise<R | undefined>}
   */
  async run(body, abandon) {
    const { signal } = this;
    if (signal?.aborted) throw abortedError(signal);
    /** @type {PromiseWithResolvers<undefined>} */
    const ended = Promise.withResolvers();
    const end = () => {
      abandon(signal?.aborted ? abortedError(signal) : this.#expired());
      ended.resolve(undefined);
    };
    // A read that is in flight ends at the deadline too, and its error has the cause.
    const expire = () => void (this.#since === undefined ? (timer = setTimeout(expire, tick)) : end());
    const left = this.deadline - now();
    /** @type {NodeJS.Timeout | undefined} */
    let timer = left < longestTimer ? setTimeout(expire, Math.max(left, 0)) : undefined;
    signal?.addEventListener('abort', end);
    [this.#ownTime, this.#since] = [0, now()];
    try {
      return await Promise.race([body(), ended.promise]);
    } finally {
      this.charge(false);
      clearTimeout(timer);
      signal?.removeEventListener('abort', end);
    }
  }

  conflicted() {
    const detail = 'other writes changed what the transaction had read until its timeout';
    return new TrivetError({ code: 'precondition_failed', detail });
  }

  #expired() {
    this.charge(this.#since !== undefined);
    if (this.#ownTime > this.timeout / 2) {
      const detail = `the function of the transaction used up its timeout of ${this.timeout} ms, so nothing was committed: move slow work out of the function, or raise the timeout`;
      return new TrivetError({ code: 'timeout', detail });
    }
    if (this.conflicts > 0) return this.conflicted();
    const detail = 'the transaction waited for its reads or its turn until its timeout, so nothing was committed';
    return new TrivetError({ code: 'unavailable', detail });
  }
}
