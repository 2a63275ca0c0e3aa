import { abortedError, closedError, TrivetError } from './errors.js';
import { now, tick } from './time.js';

/**
 * @typedef {object} Waiter
 * @property {number} half When it has used half of its time.
 * @property {number} last When too little time is left to send it.
 * @property {AbortSignal | undefined} signal
 * @property {() => void} admit
 * @property {(error: Error) => void} refuse
 */

/**
 * Limits the calls in flight. Once the oldest waiting call has used half of its time, the newest go first. Otherwise
 * every call of an overload would be sent just before its deadline, and end with an unknown outcome.
 */
export class Gate {
  #free;
  #closed = false;
  /** Those before `#first` have left. @type {Waiter[]} */
  #waiting = [];
  #first = 0;
  /** One timer serves all waiters, so that they need no timers or listeners of their own. @type {NodeJS.Timeout | undefined} */
  #sweeper;
  /** Calls that expire together share an error, which costs more to create than the rest of their wait. @type {TrivetError | undefined} */
  #expired;

  /** @param {number} slots */
  constructor(slots) {
    this.#free = slots;
  }

  /** Takes a slot, which the caller must `leave`. @type {(timeout: number, signal?: AbortSignal) => Promise<void> | undefined} */
  enter(timeout, signal) {
    if (this.#free > 0) return void this.#free--;
    this.#sweeper ??= setInterval(() => this.#sweep(), tick);
    const time = now();
    return new Promise((admit, refuse) => this.#waiting.push({ half: time + timeout / 2, last: time + timeout * 0.9, signal, admit, refuse }));
  }

  leave() {
    for (let oldest; (oldest = this.#waiting[this.#first]);) {
      const time = now(), next = time > oldest.half ? this.#waiting.pop() : this.#waiting[this.#first++];
      if (next && this.#keep(next, time)) return next.admit();
    }
    this.#free++;
    if (this.#sweeper) this.#sweep();
  }

  close() {
    this.#closed = true;
    this.#sweep();
  }

  /** Refuses a waiter that can no longer be sent. @type {(waiter: Waiter, time: number) => boolean} */
  #keep({ signal, last, refuse }, time) {
    if (this.#closed) refuse(closedError());
    else if (signal?.aborted) refuse(abortedError(signal));
    else if (time < last) return true;
    else refuse(this.#expired ??= new TrivetError({ code: 'unavailable', detail: 'the call timed out behind other calls of this client, and was not sent' }));
    return false;
  }

  #sweep() {
    const time = now();
    this.#waiting = this.#waiting.filter((waiter, i) => i >= this.#first && this.#keep(waiter, time));
    [this.#first, this.#expired] = [0, undefined];
    if (this.#waiting.length > 0) return;
    clearInterval(this.#sweeper);
    this.#sweeper = undefined;
  }
}
