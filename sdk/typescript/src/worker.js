/** @import { Api } from './api.js' */
/** @import { Job, Op, Payload, Tx, Txn, TxnResult, WorkOptions } from './types.js' */
/** @typedef {Payload & {id: string, receipt: string, attempt: number, group?: string, suspect?: boolean}} Delivery */
import { inspect } from 'node:util';
import { checkTypes, nameSegment } from './arguments.js';
import { milliseconds } from './duration.js';
import { duration, encodeTxn, parse, segment, valueOf } from './encoding.js';
import { closedError, describe, hasCode, PermanentError } from './errors.js';
import { keepAlive } from './renewal.js';
import { Bell, now, pause } from './time.js';
import { transact } from './transaction.js';
import { txOf } from './tx.js';

/** How long a canceled handler has to return, and its outcome then has to commit at shutdown. */
const exitTime = 3000;
/** How long a worker waits for its token to be replaced. */
const deniedFor = 60_000;
/** The least time for which a suspect excludes other suspects. */
const leastIsolation = 15_000;
/** The reason with which a job's internal signals are aborted. The default one costs a stack trace. */
const over = 'over';

/** @type {(signal: AbortSignal) => Promise<unknown>} */
const aborted = (signal) => new Promise((resolve) => (signal.aborted ? resolve(true) : signal.addEventListener('abort', resolve, { once: true })));

/**
 * One call of `work`.
 * @template T
 */
export class Worker {
  /** The stages of a shutdown: no more receives, no more handlers, no more acknowledgments. */
  #receiving = new AbortController();
  #handling = new AbortController();
  #ending = new AbortController();
  /** The jobs that count toward the concurrency. @type {Set<Delivery>} */
  #slots = new Set();
  /** @type {Set<Promise<void>>} */
  #running = new Set();
  /** The end of each group's latest job. @type {Map<string, Promise<void>>} */
  #groups = new Map();
  /** The job that may crash the process, and when it started. @type {{delivery: Delivery, since: number} | undefined} */
  #suspect;
  #bell = new Bell();
  /** Set while a receive is in flight. There is only one at a time, because each may bring a suspect. */
  #polling = false;

  /**
   * @param {Api} api
   * @param {string} queue
   * @param {(job: Job<T>) => unknown} handler
   * @param {WorkOptions} options
   */
  constructor(api, queue, handler, {
    signal, concurrency = 1, maxAttempts = 25, visibility = 30_000, jobTimeout = 1_800_000, grace = 20_000, backoff = 1000, maxBackoff = 3_600_000, ordered = false,
    onError = (error, job) => console.error(`trivet: queue ${queue}${job ? `, job ${job.id}, attempt ${job.attempt}` : ''}: ${job ? inspect(error) : describe(error)}`),
  }) {
    if (typeof handler !== 'function') throw new TypeError('the handler must be a function');
    if (!(Number.isInteger(concurrency) && concurrency >= 1 && concurrency <= 10_000)) throw new RangeError('the concurrency must be between 1 and 10,000');
    checkTypes({ maxAttempts });
    visibility = milliseconds('visibility', visibility);
    jobTimeout = milliseconds('jobTimeout', jobTimeout);
    grace = milliseconds('grace', grace);
    backoff = milliseconds('backoff', backoff);
    maxBackoff = milliseconds('maxBackoff', maxBackoff);
    if (!(visibility >= 1000 && jobTimeout > 0 && grace >= 0 && backoff >= 0 && maxBackoff >= backoff)) {
      throw new RangeError('the visibility must be at least 1000 ms, jobTimeout positive, grace not negative, and backoff between 0 and maxBackoff');
    }
    this.api = api;
    this.queue = queue;
    this.handler = handler;
    this.path = `/v1/queues/${nameSegment('queue', queue)}`;
    this.options = { signal, concurrency: ordered ? 1 : concurrency, maxAttempts, visibility, jobTimeout, grace, backoff, maxBackoff, ordered, onError };
  }

  async run() {
    const { signal, grace } = this.options, stop = () => this.#receiving.abort();
    if (signal?.aborted) return;
    signal?.addEventListener('abort', stop);
    let interrupted = false;
    // A closed client cannot acknowledge or renew a job, so the handlers get no grace period.
    const closed = () => {
      interrupted = !this.#receiving.signal.aborted;
      stop();
      this.#handling.abort(closedError());
    };
    this.api.closers.add(closed);
    void aborted(this.#receiving.signal).then(async () => {
      await pause(grace, this.#ending.signal);
      this.#handling.abort(new Error('the worker is shutting down'));
      await pause(2 * exitTime, this.#ending.signal);
      this.#ending.abort();
    });
    try {
      await this.#receiveAll();
    } finally {
      stop();
      signal?.removeEventListener('abort', stop);
      while (this.#running.size > 0) await Promise.all(this.#running); // an acknowledgment may bring further jobs
      this.#ending.abort();
      this.api.closers.delete(closed);
    }
    if (interrupted) throw closedError();
  }

  async #receiveAll() {
    const { concurrency, onError } = this.options, stop = this.#receiving.signal;
    let accepted = false, deniedSince = Infinity;
    while (!stop.aborted) {
      if (this.#slots.size >= concurrency || this.#polling) {
        await this.#bell.wait(100);
        continue;
      }
      try {
        await this.#poll();
        [accepted, deniedSince] = [true, Infinity];
      } catch (error) {
        if (stop.aborted) return;
        const denied = hasCode(error, 'unauthenticated', 'permission_denied');
        deniedSince = denied ? Math.min(deniedSince, now()) : Infinity;
        if (hasCode(error, 'closed') || (!accepted && (denied || hasCode(error, 'bad_request', 'bad_key'))) || now() - deniedSince > deniedFor) throw error;
        onError(error);
        await pause(500, stop);
      }
    }
  }

  /** How long a suspect excludes the others. A later crash costs them an attempt, so the time grows with each one. @param {Delivery} suspect */
  #isolation({ attempt }) {
    const { visibility, maxAttempts } = this.options;
    return maxAttempts > 0 && attempt >= maxAttempts ? Infinity : Math.max(visibility, leastIsolation) * 2 ** Math.max(attempt - 3, 0);
  }

  /** Returns the fields of a receive for the free slots. One suspect runs at a time. */
  #wanted() {
    const { concurrency, visibility, maxAttempts, ordered } = this.options;
    if (this.#suspect && now() - this.#suspect.since > this.#isolation(this.#suspect.delivery)) this.#suspect = undefined;
    return {
      limit: Math.min(concurrency - this.#slots.size, 100), visibility: duration(visibility),
      max_attempts: maxAttempts || undefined, ordered: ordered || undefined, skip_suspects: this.#suspect && true,
    };
  }

  /** Starts the next jobs. A shutdown lets it run to its end, because jobs may be on their way. */
  async #poll() {
    const since = now(), wanted = this.#wanted(), wait = wanted.skip_suspects ? 200 : 1000;
    const jobsOf = (/** @type {Buffer} */ body) => /** @type {{jobs: Delivery[]}} */ (parse(body.toString())).jobs;
    this.#polling = true;
    try {
      const { body } = await this.api.send('POST', `${this.path}/receive`, {
        query: { values: 'json' }, wait, timeout: 5000, repeatable: true, body: { ...wanted, wait: duration(wait) },
        // A receive that waits has no identity, so a rival attempt takes other jobs.
        unused: (attempt) => { for (const delivery of jobsOf(attempt.body)) void this.#release(delivery, { refund: true }).catch(() => {}); },
      });
      for (const delivery of jobsOf(body)) this.#start(delivery, since);
    } finally {
      this.#polling = false;
    }
  }

  /**
   * Frees the slot of a job whose handler has returned, and acknowledges it. Unless another receive is in flight, the same
   * commit receives the next jobs. That receive has an identity, so it is retried until its outcome is known.
   * @type {(delivery: Delivery, acknowledge: (together: boolean) => Promise<unknown>) => Promise<unknown>}
   */
  async #finish(delivery, acknowledge) {
    const { concurrency } = this.options;
    if (this.#running.size > 2 * concurrency) return acknowledge(false); // acknowledgments are stalling
    this.#slots.delete(delivery);
    if (this.#polling || this.#receiving.signal.aborted || this.#slots.size >= concurrency) return acknowledge(false);
    this.#polling = true;
    const since = now(), acknowledged = acknowledge(true);
    /** @type {() => Promise<{jobs: Delivery[]}>} */
    const receive = () => this.api.operate('POST', `${this.path}/receive`, {
      op: 'receive', subject: this.queue, together: true, query: { values: 'json' }, body: this.#wanted(), timeout: Infinity, signal: this.#ending.signal,
      avoidable: () => true, // the cluster may have no room to cache the jobs, which a poll does not need
    });
    // The jobs that have ended at the same moment free their slots first.
    const received = Promise.allSettled([acknowledged, Promise.resolve().then(receive)]).then(async ([, result]) => {
      const jobs = result.status === 'fulfilled' ? result.value.jobs : []; // the next poll reports an error, if it lasts
      if (!this.api.closing) return jobs;
      // A closed client could not acknowledge them.
      await Promise.allSettled(jobs.map((next) => this.#release(next, { refund: true }, true)));
      return [];
    });
    this.api.finish(received);
    const jobs = await received;
    this.#polling = false;
    for (const next of jobs) this.#start(next, since);
    this.#bell.ring();
    return acknowledged;
  }

  /** @type {(delivery: Delivery, how: object, urgent?: boolean) => Promise<unknown>} */
  async #release({ id, receipt }, how, urgent) {
    const signal = this.#ending.signal.aborted ? undefined : this.#ending.signal;
    return this.api.operate('POST', `${this.path}/jobs/${segment(id)}/nack`, { op: 'nack', subject: this.queue, id, body: { receipt, ...how }, urgent, signal, timeout: signal ? Infinity : exitTime });
  }

  /** @type {(delivery: Delivery, since: number) => void} */
  #start(delivery, since) {
    const group = this.options.ordered ? '' : delivery.group;
    this.#slots.add(delivery);
    if (delivery.suspect) this.#suspect = { delivery, since: now() };
    const end = this.#process(delivery, since, group === undefined ? undefined : this.#groups.get(group)).finally(() => {
      this.#running.delete(end);
      if (group !== undefined && this.#groups.get(group) === end) this.#groups.delete(group);
      if (this.#suspect?.delivery === delivery) this.#suspect = undefined;
      this.#freeSlot(delivery);
    });
    this.#running.add(end);
    if (group !== undefined) this.#groups.set(group, end);
  }

  /** @param {Delivery} delivery */
  #freeSlot(delivery) {
    this.#slots.delete(delivery);
    this.#bell.ring();
  }

  /**
   * Runs a job and commits its outcome.
   * @param {Delivery} delivery
   * @param {number} since
   * @param {Promise<void>} [predecessor] the group's previous job, whose handler may still run although the job is gone
   */
  async #process(delivery, since, predecessor) {
    const { id, receipt, attempt, group } = delivery, { visibility, ordered, onError } = this.options;
    const exclusive = ordered || group !== undefined, cancel = new AbortController(), finished = new AbortController();
    let ended = false, acknowledging = false, interrupted = false, delayed = false;
    const interrupt = (/** @type {unknown} */ reason) => {
      if (acknowledging || cancel.signal.aborted) return;
      interrupted = true;
      cancel.abort(reason);
    };
    /** @type {Promise<unknown> | undefined} */
    let pending;
    const limits = { timeout: Infinity, signal: this.#ending.signal };
    const commit = async (/** @type {Txn} */ { then = [], ...txn }, together = false) => {
      acknowledging = true;
      try {
        /** @type {TxnResult} */
        const result = await this.api.operate('POST', '/v1/txn', {
          op: 'txn', together, query: { values: 'json' }, body: { ...txn, then: [...then, { op: 'ack', queue: this.queue, id, receipt }] }, ...limits,
        });
        if (result.succeeded) ended = true;
        else cancel.signal.throwIfAborted(); // nothing else limits the conflicts
        return { ...result, results: result.results.slice(0, -1) };
      } finally {
        acknowledging = ended;
      }
    };
    const done = async (/** @type {Op[] | ((tx: Tx) => unknown)} */ work) => (typeof work === 'function'
      ? transact(this.api, (state) => work(txOf(state)), { ...limits, commit })
      : commit({ then: work.map(encodeTxn) }));
    /** @type {Job<T>} */
    const job = {
      id, attempt, group, value: valueOf(delivery), signal: cancel.signal,
      done: (/** @type {Op[] | ((tx: Tx) => unknown)} */ work = []) => /** @type {never} */ (pending = done(work).finally(() => { pending = undefined; })),
    };
    const shutdown = () => { interrupted ||= !cancel.signal.aborted; cancel.abort(this.#handling.signal.reason); };
    this.#handling.signal.addEventListener('abort', shutdown);
    let started = false;
    try {
      await keepAlive({
        ttl: visibility, since, stop: finished.signal, lost: interrupt,
        overdue: (outage) => {
          if (!exclusive || cancel.signal.aborted) return;
          delayed = !outage; // a handler that blocks the process would do so in every attempt, so this one counts
          interrupt(new Error(`the job was not renewed in time, because ${outage ? 'of an outage' : 'this process was blocked'}`, { cause: outage }));
        },
        renew: (options) => this.api.send('POST', `${this.path}/jobs/${segment(id)}/extend`, { ...options, body: { receipt } }),
      });
      if (predecessor && await Promise.race([predecessor, pause(exitTime, finished.signal)])) {
        this.#freeSlot(delivery); // so that other groups proceed
        await predecessor;
        this.#slots.add(delivery);
      }
      this.#receiving.signal.throwIfAborted();
      cancel.signal.throwIfAborted();
      started = true;
      await this.#handle(job, delivery, exclusive, cancel);
      const canceled = cancel.signal.aborted; // the handler may have returned only because of that
      await pending; // a plain acknowledgment must not overtake operations that the handler did not await
      if (!ended && canceled) throw cancel.signal.reason;
      if (!ended) await this.#finish(delivery, (together) => commit({}, together));
    } catch (error) {
      const refund = !started || (interrupted && !delayed) || hasCode(error, 'job_lost');
      if (started) onError(error, job);
      // Releasing a job that was deleted frees its group.
      if (!ended) await this.#release(delivery, refund ? { refund } : this.#failure(attempt, error)).catch((cause) => hasCode(cause, 'job_lost') || onError(cause, job));
      // The group's next job waits only for this one.
      this.#freeSlot(delivery);
      await predecessor;
    } finally {
      finished.abort(over);
      this.#handling.signal.removeEventListener('abort', shutdown);
    }
  }

  /** Calls the handler, and gives up on one that ignores its signal. @type {(job: Job<T>, delivery: Delivery, exclusive: boolean, cancel: AbortController) => Promise<void>} */
  async #handle(job, delivery, exclusive, cancel) {
    const { jobTimeout } = this.options, returned = new AbortController();
    void pause(jobTimeout, returned.signal).then((passed) => passed && cancel.abort(new Error(`timed out after ${jobTimeout} ms`)));
    const ignored = aborted(cancel.signal).then(async () => {
      if (await pause(exitTime, returned.signal) && exclusive) {
        this.#freeSlot(delivery); // its group waits, but no other
        while (!this.#handling.signal.aborted && await pause(100, returned.signal));
      }
      throw cancel.signal.reason;
    });
    try {
      await Promise.race([ignored, (async () => this.handler(job))()]);
    } catch (error) {
      throw cancel.signal.aborted && !(error instanceof PermanentError) ? cancel.signal.reason : error;
    } finally {
      returned.abort(over);
    }
  }

  /** @type {(attempt: number, cause: unknown) => object} */
  #failure(attempt, cause) {
    const { maxAttempts, backoff, maxBackoff } = this.options, error = Buffer.from(describe(cause).slice(0, 1024)).toString(); // without half a surrogate pair
    if (cause instanceof PermanentError || (maxAttempts > 0 && attempt >= maxAttempts)) return { error, dead: true };
    return { error, delay: duration(Math.min(backoff * 2 ** Math.min(attempt - 1, 64), maxBackoff) * (1 + Math.random() / 4) || undefined) };
  }
}
