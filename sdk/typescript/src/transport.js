/** @import { Config } from './config.js' */
/** @import { Problem } from './types.js' */
import { TrivetError } from './errors.js';
import { Attempt, Member } from './member.js';
import { Search } from './search.js';
import { shuffled, Survey } from './survey.js';
import { Bell, now, tick } from './time.js';

/**
 * @typedef {object} Call A request that is safe to send more than once.
 * @property {string} method
 * @property {string} path With its query.
 * @property {Record<string, string>} headers
 * @property {Uint8Array | string} [body]
 * @property {() => Exchange} [exchange] Supplies the body of each attempt instead, at the moment when it is sent.
 * @property {boolean} [doubt] An earlier request with its identity may have applied it.
 * @property {number} deadline
 * @property {number} [wait]
 * @property {AbortSignal} [signal]
 * @property {number} [maxStaleness] In whole milliseconds. If it is positive, the call is a bounded read.
 * @property {boolean} [write] Its outcome can be unknown.
 * @property {boolean} [urgent] It is a renewal or a release, which must not wait for other calls.
 * @property {boolean} [probed] Behind a balancer, it uses only connections that have just answered a probe.
 * @property {number} [commitTimeout] The member's limit for applying it, which doubles while commits take longer. The path must have no query.
 * @property {(attempt: Attempt, commitTimeout?: number) => void} [attempted] Called at the start of each attempt.
 * @property {() => boolean} [avoidable] If it holds, the call does not wait for the end of an overload, unless it is a write that may have been applied.
 * @property {boolean} [stream] The caller reads the response's body.
 * @property {(attempt: Attempt) => void} [unused] Receives the successes that the call does not return.
 * @property {string} [label] Its name for the hook `onCall`, instead of that of its route.
 * @property {number} [failedAttempts] Once it has ended, the number of its attempts that were retried or left unanswered.
 */

/**
 * @typedef {object} Exchange One attempt of a batch.
 * @property {string} body
 * @property {(problem: Problem | undefined, response: Buffer) => Problem | undefined} end Returns a problem if any operation needs another attempt.
 */

/** The most open attempts of one call at a balancer. */
const maxBalanced = 3;
/** After this many probes have found no ready member, any member that responds will do. */
const maxUnready = 3;
/** Bounds the memory of a call that outlasts a long outage. */
const maxRemembered = 16;
const longestPatience = 2000;
const checkEvery = 250;
/** The largest body that a member accepts, apart from a snapshot. It closes the connection without reading a larger one. */
const maxBodyBytes = 16 * 2 ** 20;
/** The members' default timeout. */
export const longestCommit = 5000;
/** The cluster remembers these refusals under the write's identity, so they hold for all its attempts. */
const remembered = [404, 409, 412, 422, 423];

/** Reports whether another attempt may succeed soon. An upgrade can take hours. @param {Problem} problem */
export const isTransient = ({ code, retryable = false }) => code === 'internal' || (retryable && !['locked', 'https_required', 'upgrading'].includes(code));

/** @type {(last: Problem, write: boolean | undefined, identified: boolean, doubt: boolean) => 'unknown' | 'not_applied'} */
export function outcomeOf(last, write, identified, doubt) {
  const settled = identified && remembered.includes(last.status ?? 0) && last.outcome !== 'unknown';
  return write && doubt && !settled ? 'unknown' : 'not_applied';
}

/** @type {(last?: Problem) => Problem} */
export const timedOut = (last) => ({ code: 'unavailable', detail: `no member served the call in time${last ? `; the last error was ${last.code}: ${last.detail ?? last.title}` : ''}` });

/**
 * Returns when to retry by the `Retry-After` of a 429, or 0. The pause takes at most half of the time that is left,
 * because most overloads are shorter than the second that members ask for.
 * @type {(attempt: Attempt, deadline: number) => number}
 */
function requestedRetry({ response }, deadline) {
  const seconds = response?.statusCode === 429 ? response.headers['retry-after'] : undefined;
  if (!seconds || !/^\d{1,5}$/.test(seconds)) return 0;
  return now() + Math.min(Number(seconds) * 1000 * (1 + Math.random() / 2), (deadline - now()) / 2);
}

/** Throws if every member would refuse the body. Sending it could leave the outcome unknown. @param {Call} call */
function refuseOversized({ body = '', path }) {
  const bytes = Buffer.byteLength(body);
  if (bytes <= maxBodyBytes || path.startsWith('/v1/snapshot')) return;
  throw new TrivetError({ code: 'too_large', status: 413, detail: `the request has ${bytes} bytes, and the limit is ${maxBodyBytes}`, limit: maxBodyBytes, outcome: 'not_applied' });
}

/** Sends calls to one near member, and moves to another when that fails, stalls or is not ready. */
export class Transport {
  closed = false;
  #members;
  #survey;
  /** Unset once the client has found its cluster. @type {Search | undefined} */
  #search;
  #latency = 0;
  #rivaled = -Infinity;
  /** The member behind a balancer that last failed a call which another then served. @type {{node: unknown, time: number} | undefined} */
  #failed;
  /** One timer runs the checks of all streams, so that idle ones cost almost nothing. @type {Set<() => void>} */
  #checks = new Set();
  /** @type {NodeJS.Timeout | undefined} */
  #checker;

  /** @param {Config} config */
  constructor(config) {
    this.config = config;
    /** A single endpoint may be a load balancer, where another connection reaches another member. */
    this.balanced = config.endpoints.length === 1;
    const listed = config.endpoints.map((url) => new Member(url, config));
    this.#members = config.ordered ? listed : shuffled(listed);
    if (!this.balanced) this.#search = new Search(listed);
    this.#survey = new Survey(this.#members);
  }

  get #current() { return this.#survey.current; }
  set #current(member) { this.#survey.current = member; }

  /** How long an attempt runs alone. It grows when everything is slow, so that rivals do not add to an overload. */
  get #patience() { return Math.min(Math.max(4 * this.#latency, 200), longestPatience); }

  /** Reports whether an open attempt or a stream is at a member that should be left. @param {Attempt} attempt */
  misplaced({ member, node, began }) {
    return this.balanced ? this.#failed !== undefined && this.#failed.node === node && this.#failed.time > began : this.#shouldLeave(member);
  }

  /** Calls a stream's check regularly, until the result is called. @type {(check: () => void) => () => void} */
  supervise(check) {
    this.#checks.add(check);
    this.#checker ??= setInterval(() => this.#checks.forEach((each) => each()), checkEvery);
    return () => {
      if (!this.#checks.delete(check) || this.#checks.size > 0) return;
      clearInterval(this.#checker);
      this.#checker = undefined;
    };
  }

  /** Reports whether a member is not ready while another is, which then takes its calls. @param {Member} member */
  #shouldLeave(member) {
    const limit = 2 * this.#patience;
    if (this.closed || this.balanced || member.ready(limit)) return false;
    const others = this.#members.filter((m) => m !== member && m.ready(limit)), other = others.find((m) => now() - m.confirmed < 2000);
    // New calls leave a stopping member even before another has answered its probe.
    if (member === this.#current) this.#current = other ?? (member.stopping ? others[0] : undefined) ?? member;
    return other !== undefined;
  }

  /**
   * Returns the first successful attempt. A stalled one gets a rival at the next member.
   * @param {Call} call
   * @returns {Promise<Attempt>}
   */
  async send(call) {
    refuseOversized(call);
    if (this.#search) await this.#findCluster(this.#search, call);
    const { wait = 0, deadline, signal, commitTimeout: usualCommit } = call, bell = new Bell();
    /** @type {Attempt[]} */
    const attempts = [];
    /** @type {Set<Attempt>} */
    const open = new Set();
    /** @type {Problem | undefined} */
    let last;
    let failures = 0, notBefore = 0, doubt = call.doubt ?? false, over = false;
    let nextProbe = 0, unready = 0, answered = false;
    const report = (/** @type {Attempt} */ attempt) => (over ? attempt.problem || call.unused?.(attempt) : bell.ring());
    const error = (/** @type {Problem} */ problem) => {
      const identified = 'trivet-session' in call.headers || 'idempotency-key' in call.headers;
      const outcome = outcomeOf(problem, call.write, identified, doubt || [...open].some(({ sent }) => sent));
      return new TrivetError({ ...problem, outcome }, signal?.aborted ? { cause: signal.reason } : undefined);
    };
    try {
      for (;;) {
        for (const attempt of open) {
          if (!attempt.done) {
            attempt.watch();
            continue;
          }
          open.delete(attempt);
          const { problem } = attempt;
          doubt ||= problem?.outcome === 'unknown';
          if (problem && this.#retries(call, attempt, problem, doubt || open.size > 0)) {
            call.commitTimeout &&= problem.code === 'timeout' && now() - attempt.began >= call.commitTimeout ? Math.min(2 * call.commitTimeout, longestCommit) : usualCommit;
            const round = Math.floor(++failures / Math.max(this.#members.length, 2)) + Number(problem.code === 'overloaded');
            [last, notBefore] = [last?.code === 'wrong_cluster' ? last : problem, round && now() + Math.min(25 * 2 ** round, 500) * (0.5 + Math.random())];
            if (failures % this.#members.length === 0) notBefore = Math.max(notBefore, requestedRetry(attempt, deadline));
            continue;
          }
          this.#served(attempt, attempts, wait);
          if (problem) throw error(problem);
          return attempt;
        }
        if (this.closed) throw error({ code: 'closed', detail: 'the client is closed' });
        const time = now(), latest = attempts.at(-1);
        if (signal?.aborted || !(time < deadline)) this.#unanswered(attempts, open, wait);
        if (signal?.aborted) throw error({ code: 'aborted', detail: 'the call was aborted' });
        if (!(time < deadline)) throw error(timedOut(last));
        if (latest) for (const each of this.#members) each.dropIfSilent(this.#patience);
        const member = (!latest || (latest.done ? time >= notBefore : answered || this.#stalled(latest, call))) && this.#choose(attempts, open);
        // Any number of connections may lead to one hung member. Probes find another, without repeating an expensive call.
        if (member && (!this.balanced || answered || (open.size < maxBalanced - 1 && !call.probed))) {
          const attempt = new Attempt(member, call, this.config.token(), report);
          if (attempts.push(attempt) > maxRemembered) attempts.shift();
          open.add(attempt);
          call.attempted?.(attempt, call.commitTimeout);
        } else if (member && time >= nextProbe) {
          nextProbe = time + this.#patience;
          member.probe(({ problem }) => {
            answered = latest === attempts.at(-1) && (!problem?.retryable || ++unready > maxUnready);
            bell.ring();
          });
        }
        answered = false;
        await bell.wait(Math.min(tick, deadline - time, notBefore > time ? notBefore - time : tick));
      }
    } finally {
      over = true;
      call.failedAttempts = (call.failedAttempts ?? 0) + failures + open.size;
      for (const attempt of open) {
        if (attempt.done) report(attempt);
        else if (!attempt.sent) attempt.cancel(); // the caller may have been told that it was not applied
        else attempt.abandon();
      }
    }
  }

  /** Waits until an endpoint has responded, unless the call ends first. @type {(search: Search, call: Call) => Promise<void>} */
  async #findCluster(search, call) {
    const { deadline, signal } = call, bell = new Bell();
    let notBefore = 0, rounds = 0;
    search.waiting++;
    while (!search.found && !this.closed && !signal?.aborted && now() < deadline) {
      if (now() >= notBefore) {
        notBefore = Infinity;
        void search.run().then(() => {
          notBefore = now() + Math.min(25 * 2 ** ++rounds, 500) * (0.5 + Math.random());
          bell.ring();
        });
      }
      await bell.wait(Math.min(tick, Math.min(deadline, notBefore) - now()));
    }
    search.waiting--;
    call.failedAttempts = (call.failedAttempts ?? 0) + search.passed.size;
    if (!search.found && !this.closed && !signal?.aborted) throw new TrivetError(timedOut(search.problem));
    if (!search.found || !this.#search) return;
    this.#search = undefined;
    this.#current = this.#members.find((member) => !search.passed.has(member)) ?? this.#current;
  }

  /** Learns from the attempt that ended a call. @type {(winner: Attempt, attempts: Attempt[], wait: number) => void} */
  #served(winner, attempts, wait) {
    const { member, began } = winner, time = member.heard = now();
    member.newest = Math.max(member.newest, began);
    if (!wait) this.#latency += (time - began - this.#latency) / 8;
    for (const loser of attempts) {
      if (loser === winner) break;
      if (loser.member === this.#current && (loser.problem || this.#silent(loser.member))) this.#current = member;
      // A winner that was slow too, as during an election, says nothing about the loser's member.
      if (loser.node !== undefined && loser.node !== winner.node && !loser.done && time - began < wait + this.#patience) {
        this.#failed = { node: loser.node, time };
        member.disconnect(loser.node);
      }
    }
  }

  /**
   * Learns from a call that gives up. It may have been too short for a rival, and the next may come too late to use a probe.
   * @type {(attempts: Attempt[], open: Set<Attempt>, wait: number) => void}
   */
  #unanswered(attempts, open, wait) {
    const member = this.#current;
    if (wait || !this.#silent(member) || !attempts.some((attempt) => attempt.member === member)) return;
    member.dropIfSilent(tick / 2);
    this.#current = this.#choose(attempts, open) ?? member;
  }

  /** @type {(call: Call, attempt: Attempt, problem: Problem, doubt: boolean) => boolean} */
  #retries(call, attempt, problem, doubt) {
    const { code } = problem;
    if (code === 'unauthenticated') return this.config.token(true) !== attempt.token;
    if (code === 'overloaded' && call.avoidable?.() && !(call.write && doubt)) return false;
    return isTransient(problem);
  }

  /** Reports whether a member has stopped serving calls. @param {Member} member */
  #silent(member) { return now() - member.heard > this.#patience; }

  /**
   * While a member serves other calls, this process may be what is slow, so only ten calls a second get a rival.
   * That limit spares renewals, and attempts that much later ones have overtaken at a balancer.
   * @type {(attempt: Attempt, call: Call) => boolean}
   */
  #stalled(attempt, { wait = 0, urgent }) {
    const { member, began } = attempt;
    if (this.misplaced(attempt)) return true;
    if (now() - began < this.#patience + wait) return false;
    if (urgent || this.#silent(member) || (this.balanced && member.newest > began + wait + this.#patience / 2)) return true;
    if (now() - this.#rivaled < tick) return false;
    this.#rivaled = now();
    return true;
  }

  /** Returns the least tried member that has no open attempt, except on a connection that is presumed dead. @type {(attempts: Attempt[], open: Set<Attempt>) => Member | undefined} */
  #choose(attempts, open) {
    if (this.balanced) return [...open].filter(({ sent }) => sent).length < maxBalanced ? this.#current : undefined;
    this.#shouldLeave(this.#current);
    if (!this.config.ordered) void this.#survey.runIfDue();
    if (attempts.length === 0) return this.#current;
    const tries = (/** @type {Member} */ member) => attempts.filter((attempt) => attempt.member === member).length;
    const first = this.#members.indexOf(this.#current), busy = [...open].filter(({ member, began }) => began > member.dropped).map(({ member }) => member);
    return [...this.#members.slice(first), ...this.#members.slice(0, first)]
      .filter((member) => !busy.includes(member))
      .sort((a, b) => tries(a) - tries(b))[0];
  }

  close() {
    this.closed = true;
    for (const member of this.#members) member.close();
  }
}
