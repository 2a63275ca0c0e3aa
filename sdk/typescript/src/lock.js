/** @import { Api, ApiOptions } from './api.js' */
/** @import { Attempt } from './member.js' */
/** @import { Lock } from './types.js' */
import { randomUUID } from 'node:crypto';
import { nameSegment } from './arguments.js';
import { duration, parse } from './encoding.js';
import { abortedError, closedError, hasCode, TrivetError } from './errors.js';
import { keepAlive } from './renewal.js';
import { nonce } from './sessions.js';
import { Bell, now, tick } from './time.js';
import { longestCommit } from './transport.js';

const shortestPart = 4000;
/** An idempotency key identifies a place in the lock's queue for ten minutes. */
const longestPart = 300_000;
/** Behind a balancer, only the next part gets a waiter away from a hung member. */
const longestBalancedPart = 10_000;

/** @type {(name: string, cause?: unknown) => TrivetError} */
const lostError = (name, cause) => new TrivetError({ code: 'lock_lost', detail: `the lock ${name} was lost, so another process may have held it` }, { cause });

/** The guards whose failure a write has reported. @type {WeakSet<object>} */
const failedGuards = new WeakSet();

/** Notes whether a write finds that its lock was lost. @type {(guard: object, result: Promise<unknown>) => void} */
export function followGuard(guard, result) {
  result.catch((error) => hasCode(error, 'guard_failed') && failedGuards.add(guard));
}

const newKey = () => nonce(randomUUID(), 'base64url');

/** @type {(api: Api, name: string, options: ApiOptions & {ttl?: number, owner?: string}) => Promise<Lock>} */
export async function lock(api, name, { ttl = 10_000, wait = 0, owner, timeout, signal }) {
  if (!(ttl >= 1000 && ttl < Infinity && wait >= 0)) throw new RangeError('ttl must be at least 1000 milliseconds and finite, and wait must not be negative');
  const path = `/v1/locks/${nameSegment('lock', name)}`, end = now() + wait;
  for (;;) {
    const since = now(), claim = new Claim(api, path, { ttl, owner, timeout }), held = new AbortController();
    const lost = (/** @type {unknown} */ cause) => held.abort(lostError(name, cause));
    const giveUp = (/** @type {unknown} */ reason) => {
      if (held.signal.aborted) return;
      held.abort(reason);
      api.finish(claim.withdraw());
    };
    let acquired = false;
    const closed = () => (acquired ? lost(closedError()) : giveUp(closedError()));
    const aborted = () => signal && giveUp(abortedError(signal));
    api.closers.add(closed);
    held.signal.addEventListener('abort', () => api.closers.delete(closed));
    signal?.addEventListener('abort', aborted);
    try {
      if (signal?.aborted) throw abortedError(signal);
      const token = await claim.acquire(end, held.signal);
      const expired = await keepAlive({ ttl, since, stop: held.signal, lost, overdue: lost, renew: (options) => api.send('PUT', path, { ...options, body: { token } }) });
      held.signal.throwIfAborted();
      acquired = true;
      /** @type {Promise<boolean | undefined> | undefined} */
      let freed;
      const release = async () => {
        if (freed) return void await freed;
        // A process that was blocked or paused has not noticed its loss yet.
        const noticed = held.signal.reason, late = expired();
        held.abort();
        const wasHeld = await (freed = claim.free(token)) ?? !late;
        if (noticed || !wasHeld) throw noticed ?? lostError(name);
      };
      // If the disposal threw too, the scope would end with a SuppressedError, which has no code.
      const dispose = () => release().catch((error) => { if (!failedGuards.has(handle)) throw error; });
      /** @type {Lock} */
      const handle = { name, token, signal: held.signal, release, [Symbol.asyncDispose]: dispose };
      return handle;
    } catch (error) {
      giveUp(error);
      // The lock can expire before its grant arrives.
      if (!hasCode(held.signal.reason, 'guard_failed') || now() >= end) throw held.signal.reason;
    } finally {
      signal?.removeEventListener('abort', aborted);
    }
  }
}

/** Runs a block, and releases its lock without hiding the block's error. @type {<R>(held: Lock, block: (lock: Lock) => R | Promise<R>) => Promise<R>} */
export async function withLock(held, block) {
  let result;
  try {
    result = await block(held);
  } catch (error) {
    await held.release().catch(() => {});
    throw error;
  }
  await held.release();
  return result;
}

/**
 * A place in a lock's queue. It waits in overlapping parts of about one TTL, each of which continues the previous one,
 * so the places of crashed processes all expire within that time.
 */
class Claim {
  #token = 0;
  /** The last two parts by idempotency key, while they may have a place. @type {Map<string, AbortController>} */
  #parts = new Map();
  #withdrawn = false;
  #bell = new Bell();

  /**
   * @param {Api} api
   * @param {string} path
   * @param {{ttl: number, owner?: string, timeout?: number}} options
   */
  constructor(api, path, options) {
    this.api = api;
    this.path = path;
    this.options = options;
  }

  /** Returns the fencing token. @type {(end: number, stop: AbortSignal) => Promise<number>} */
  async acquire(end, stop) {
    const length = Math.min(Math.max(this.options.ttl, shortestPart), this.api.transport.balanced ? longestBalancedPart : longestPart);
    stop.addEventListener('abort', () => this.#bell.ring());
    for (;;) {
      const part = this.#send(Math.max(end - now(), 0), length);
      while (!this.#token && !part.failure && !stop.aborted && !part.due()) await this.#bell.wait(tick);
      stop.throwIfAborted();
      if (this.#token) return this.#token;
      if (part.failure && (!hasCode(part.failure, 'locked', 'unavailable') || now() >= end)) throw part.failure;
    }
  }

  /**
   * Starts a part. It is retried through an outage, and continued only once a member seems to have applied it:
   * the continuation of an unknown request goes to the end of the queue.
   * @type {(left: number, length: number) => {due: () => boolean, failure: unknown}}
   */
  #send(left, length) {
    const keys = [...this.#parts.keys()], previous = keys.pop(), key = newKey(), retries = new AbortController();
    this.#forget(keys);
    this.#parts.set(key, retries);
    const wait = Math.min(left, length), last = left <= length;
    // A member applies or refuses the part within this time, so its silence means that the part waits.
    const commitTimeout = last ? undefined : Math.min(Math.ceil(length / 3), longestCommit);
    let applied = false, outlasted = () => false;
    const half = last ? Infinity : now() + length / 2, part = { due: () => (applied ||= outlasted()) && now() >= half, failure: undefined };
    this.#request(key, wait, wait > 0 ? previous : undefined, {
      wait, signal: retries.signal, probed: wait > 0, commitTimeout,
      timeout: (this.options.timeout ?? this.api.transport.config.timeout) + Math.min(left, longestPart) - wait,
      attempted: (attempt, limit = 0) => { outlasted = () => attempt.held() > limit + 3 * tick; },
    }).catch((error) => {
      part.failure = error;
      if (error.outcome !== 'unknown') this.#parts.delete(key);
      this.#bell.ring();
    });
    return part;
  }

  /** Ends the retries of parts. Their open attempts still report a grant. */
  #forget(keys = [...this.#parts.keys()]) {
    for (const key of keys) {
      this.#parts.get(key)?.abort();
      this.#parts.delete(key);
    }
  }

  /** Leaves the queue, or releases the lock. A place can be given up only by continuing it with a wait that ends at once. */
  async withdraw() {
    const token = this.#token;
    this.#withdrawn = true;
    try {
      if (token) return void await this.free(token);
      // The withdrawal can overtake the part, whose response shows that the place is gone.
      for (let tries = 0; this.#parts.size > 0 && tries < 3; tries++) {
        for (const key of [...this.#parts.keys()].reverse()) {
          if (this.#parts.has(key)) await this.#request(newKey(), 1, key, { urgent: true }).catch((error) => { if (!hasCode(error, 'locked')) throw error; });
        }
        if (this.#parts.size > 0) await this.#bell.wait(tick);
      }
    } finally {
      this.#forget();
    }
  }

  /**
   * Reports whether the token still held the lock, or undefined if that is unknown. A lock that cannot be released expires.
   * @param {number} token
   */
  async free(token) {
    try {
      await this.api.send('DELETE', this.path, { query: { token }, repeatable: true, write: true, urgent: true, timeout: this.options.timeout });
      return true;
    } catch (error) {
      // If the outcome is unknown, an earlier attempt of this call may have released it.
      return error instanceof TrivetError && error.code === 'guard_failed' && error.outcome === 'not_applied' ? false : undefined;
    }
  }

  /** @type {(key: string, wait: number, continues: string | undefined, options: ApiOptions) => Promise<void>} */
  async #request(key, wait, continues, options) {
    const { ttl, owner, timeout } = this.options;
    await this.#granted(await this.api.send('POST', this.path, {
      timeout, ...options, headers: { 'idempotency-key': key }, body: { ttl: duration(ttl), wait: duration(wait), owner, continues },
      unused: (attempt) => void this.#granted(attempt),
    }));
  }

  /** Keeps the first grant. A part that arrives out of order can get a second one. @param {Attempt} attempt */
  async #granted({ body }) {
    const { token } = /** @type {{token: number}} */ (parse(body.toString()));
    this.#token ||= token;
    this.#forget();
    this.#bell.ring();
    if (this.#withdrawn || token !== this.#token) await this.free(token);
  }
}
