/** @import { Config } from './config.js' */
/** @import { Problem } from './types.js' */
import { TrivetError } from './errors.js';
import { Attempt, Member } from './member.js';
import { Bell, now } from './time.js';

/**
 * @typedef {object} Call A request that is safe to send more than once.
 * @property {string} method
 * @property {string} path With its query.
 * @property {Record<string, string>} [headers]
 * @property {Uint8Array} [body]
 * @property {number} [timeout]
 * @property {number} [wait]
 * @property {AbortSignal} [signal]
 * @property {boolean} [write] Its outcome can be unknown.
 * @property {(refused: boolean) => void} [identify] Updates the headers before each attempt. If `refused`, no earlier attempt can be applied.
 * @property {boolean} [urgent]
 * @property {boolean} [stream] The caller reads the response's body.
 * @property {boolean} [optional] It does not wait for an upgrade of the cluster.
 * @property {(attempt: Attempt) => void} [unused] Receives the successes that the call does not return.
 */

/** How often a waiting call looks at its signal and its member. */
export const tick = 100;
/** The cluster remembers these refusals under the write's identity, so they hold for all its attempts. */
const remembered = [404, 409, 412, 422, 423];

/** Sends calls to one member, and moves to another when that fails, stalls or is not ready. */
export class Transport {
  closed = false;
  #members;
  #current;
  #latency = 0;
  #rivaled = -Infinity;

  /** @param {Config} config */
  constructor(config) {
    this.config = config;
    // A single endpoint may be a load balancer, where a second connection reaches another member.
    const urls = config.endpoints.length > 1 ? config.endpoints : [...config.endpoints, ...config.endpoints];
    this.#members = urls.map((url) => new Member(url, config));
    this.#current = /** @type {Member} */ (this.#members[0]);
  }

  /** How long an attempt runs alone. It grows when everything is slow, so that rivals do not add to an overload. */
  get #patience() { return Math.min(Math.max(4 * this.#latency, 200), 2000); }

  /** Reports whether a member is not ready while another is, which then takes its calls. @param {Member} member */
  shouldLeave(member) {
    const limit = 2 * this.#patience;
    if (this.closed || this.config.endpoints.length === 1 || member.ready(limit)) return false;
    const [other] = this.#members.filter((m) => m !== member && m.ready(limit) && now() - m.confirmed < 2000);
    if (other && member === this.#current) this.#current = other;
    return other !== undefined;
  }

  /**
   * Returns the first successful attempt. A stalled one gets a rival at the next member.
   * @param {Call} call
   * @returns {Promise<Attempt>}
   */
  async send(call) {
    const { wait = 0, timeout = this.config.timeout, signal } = call, deadline = now() + timeout + wait, bell = new Bell();
    /** @type {Set<Attempt>} */
    const open = new Set();
    /** @type {Map<Member, number>} */
    const tries = new Map();
    let latest, last, failures = 0, notBefore = 0, doubt = false, over = false;
    const report = (/** @type {Attempt} */ attempt) => (over ? attempt.problem || call.unused?.(attempt) : bell.ring());
    const error = (/** @type {Problem} */ problem) => {
      const settled = (call.identify ?? call.headers?.['idempotency-key']) && remembered.includes(problem.status ?? 0) && problem.outcome !== 'unknown';
      const outcome = call.write && !settled && (doubt || open.size > 0) ? 'unknown' : 'not_applied';
      return new TrivetError({ ...problem, outcome }, signal?.aborted ? { cause: signal.reason } : undefined);
    };
    try {
      for (;;) {
        for (const attempt of open) {
          if (!attempt.done) continue;
          open.delete(attempt);
          const { problem, member } = attempt;
          doubt ||= problem?.outcome === 'unknown';
          if (problem && this.#retries(call, attempt, problem)) {
            const round = Math.floor(++failures / this.#members.length) + Number(problem.code === 'overloaded');
            [last, notBefore] = [problem, round && now() + Math.min(25 * 2 ** round, 500) * (0.5 + Math.random())];
            continue;
          }
          member.heard = now();
          if (tries.has(this.#current) && (failures > 0 || this.#silent(this.#current))) this.#current = member;
          if (!wait) this.#latency += (now() - attempt.began - this.#latency) / 8;
          if (problem) throw error(problem);
          return attempt;
        }
        if (this.closed) throw error({ code: 'closed', detail: 'the client is closed' });
        if (signal?.aborted) throw error({ code: 'aborted', detail: 'the call was aborted' });
        if (!(now() < deadline)) {
          throw error({ code: 'unavailable', detail: `no member served the call in time${last ? `; the last error was ${last.code}: ${last.detail ?? last.title}` : ''}` });
        }
        if (!latest || (latest.done ? now() >= notBefore : this.#stalled(latest, wait))) {
          const member = this.#choose(tries, open);
          if (member) {
            tries.set(member, (tries.get(member) ?? 0) + 1);
            call.identify?.(last?.code === 'overloaded' && !doubt && open.size === 0);
            open.add(latest = new Attempt(member, call, this.config.token(), report));
          }
        }
        await bell.wait(Math.min(tick, deadline - now(), notBefore > now() ? notBefore - now() : tick));
      }
    } finally {
      over = true;
      for (const attempt of open) {
        if (attempt.done) report(attempt);
        else attempt.abandon();
      }
    }
  }

  /** @type {(call: Call, attempt: Attempt, problem: Problem) => boolean} */
  #retries(call, attempt, { code, retryable = false }) {
    if (code === 'unauthenticated') return this.config.token(true) !== attempt.token;
    if (code === 'upgrading') return !call.optional;
    return code === 'internal' || (retryable && code !== 'locked' && code !== 'https_required');
  }

  /** Reports whether a member has stopped serving calls. @param {Member} member */
  #silent(member) { return now() - member.heard > this.#patience; }

  /**
   * While a member serves other calls, this process may be what is slow, so only ten calls a second get a rival.
   * @type {(attempt: Attempt, wait: number) => boolean}
   */
  #stalled({ member, began }, wait) {
    if (this.shouldLeave(member)) return true;
    if (now() - began < this.#patience + wait) return false;
    if (this.#silent(member)) return true;
    if (now() - this.#rivaled < tick) return false;
    this.#rivaled = now();
    return true;
  }

  /** Returns the least tried member that has no open attempt. @type {(tries: Map<Member, number>, open: Set<Attempt>) => Member | undefined} */
  #choose(tries, open) {
    this.shouldLeave(this.#current);
    const first = this.#members.indexOf(this.#current), busy = [...open].map(({ member }) => member);
    return [...this.#members.slice(first), ...this.#members.slice(0, first)]
      .filter((member) => !busy.includes(member))
      .sort((a, b) => (tries.get(a) ?? 0) - (tries.get(b) ?? 0))[0];
  }

  close() {
    this.closed = true;
    for (const { agents } of this.#members) for (const agent of Object.values(agents)) agent.destroy();
  }
}
