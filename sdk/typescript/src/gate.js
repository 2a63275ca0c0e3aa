import { abortedError, closedError, TrivetError } from './errors.js';
import { now, tick } from './time.js';

/**
 * @typedef {object} Waiter
 * @property {number} began
 * @property {number} half When it has used half of its time.
 * @property {number} last When too little time is left to send it.
 * @property {AbortSignal | undefined} signal
 * @property {number} overtaken How many newer calls were admitted while it was the oldest.
 * @property {number} patience How many calls of `excuse` it stays for.
 * @property {(how?: 'excused') => void} admit
 * @property {(error: Error) => void} refuse
 */

/** A call that takes longer, such as a write that the cluster defers, gives up its slot. */
const longestTurn = 2000;
/** Bounds those calls, and so the connections and sessions that an outage costs. */
const maxOverdue = 128;
/** Bounds the effect of a signal that is aborted early, for another reason than a deadline. */
const shortestSignal = 500;
/** A call that has used more than this share of its time is not sent. */
export const lastShare = 0.9;
export const unsent = { code: 'unavailable', detail: 'the call timed out behind other calls of this client, and was not sent' };

/**
 * Limits the requests in flight. Once the oldest waiting call has used half of its time, the newest go first. Otherwise
 * every call of an overload would be sent just before its deadline, and end with an unknown outcome.
 *
 * A signal does not tell when it will be aborted, so its time is taken from the last call that was. Turning to the newest
 * early in every case would starve some of a fixed number of busy callers, all of whom can be served in order.
 */
export class Gate {
  #free;
  #closed = false;
  /** When each call that holds a slot began, oldest first. @type {Map<Promise<unknown>, number>} */
  #turns = new Map();
  #overdue = 0;
  /** Those before `#first` have left. @type {Waiter[]} */
  #waiting = [];
  #first = 0;
  /** How many more calls are admitted in order, however late the oldest is. */
  #inOrder = 0;
  /** One timer serves all waiters, so that they need no timers or listeners of their own. @type {NodeJS.Timeout | undefined} */
  #sweeper;
  /** Calls that expire together share an error, which costs more to create than the rest of their wait. @type {TrivetError | undefined} */
  #expired;
  /** How long the last aborted call had lasted, and until when that predicts the others. */
  #aborted = { after: Infinity, until: 0 };

  /** @param {number} slots */
  constructor(slots) {
    this.#free = slots;
  }

  /**
   * Takes a slot, which the caller must `hold` or `leave`, unless it is excused.
   * @type {(timeout: number, signal?: AbortSignal, patience?: number) => Promise<'excused' | void> | undefined}
   */
  enter(timeout, signal, patience = 0) {
    if (this.#free > 0) return void this.#free--;
    this.#sweeper ??= setInterval(() => { this.#endLongTurns(); this.#sweep(); }, tick);
    const time = now();
    return new Promise((admit, refuse) => this.#waiting.push({ began: time, half: time + timeout / 2, last: time + timeout * lastShare, signal, overtaken: 0, patience, admit, refuse }));
  }

  hasRoom() {
    return this.#free > 0;
  }

  /** Lets the waiters that have no patience left go on without a slot. */
  excuse() {
    const waiters = this.#waiting.splice(this.#first);
    for (const waiter of waiters) {
      if (waiter.patience-- > 0) this.#waiting.push(waiter);
      else waiter.admit('excused');
    }
  }

  /** Keeps a slot until a call has settled or is overdue. @param {Promise<unknown>} call */
  hold(call) {
    const end = () => (this.#turns.delete(call) ? this.leave() : this.#overdue--);
    this.#turns.set(call, now());
    call.then(end, end);
  }

  /** Notes that a call which had to wait was aborted, in the queue or in flight. @param {number} began */
  aborted(began) {
    const after = Math.max(now() - began, shortestSignal);
    this.#aborted = { after, until: now() + Math.min(after, longestTurn) };
  }

  /** @type {(waiter: Waiter, time: number) => boolean} */
  #late({ began, half, signal }, time) {
    return time > half || (signal !== undefined && time < this.#aborted.until && time - began > this.#aborted.after / 2);
  }

  /**
   * Decides whether the newest call goes next. Once as many calls have overtaken the oldest as are waiting, the backlog
   * is left from a stall and not from an overload, so it is served in order.
   * @type {(oldest: Waiter, time: number) => boolean}
   */
  #overtakes(oldest, time) {
    const length = this.#waiting.length - this.#first;
    if (oldest.overtaken >= length) this.#inOrder = length;
    if (this.#inOrder > 0) this.#inOrder--;
    else if (this.#late(oldest, time)) return ++oldest.overtaken > 0;
    return false;
  }

  #endLongTurns() {
    for (const [call, began] of this.#turns) {
      if (now() - began < longestTurn || this.#overdue >= maxOverdue) return;
      this.#turns.delete(call);
      this.#overdue++;
      this.leave();
    }
  }

  leave() {
    for (let oldest; (oldest = this.#waiting[this.#first]);) {
      const time = now(), next = this.#overtakes(oldest, time) ? this.#waiting.pop() : this.#waiting[this.#first++];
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
    else refuse(this.#expired ??= new TrivetError({ ...unsent }));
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
