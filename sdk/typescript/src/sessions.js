/** @import { Attempt } from './member.js' */
/** @import { Call, Transport } from './transport.js' */
/**
 * @typedef {object} Session Times are by the wall clock, which also runs while a machine is suspended.
 * @property {number} id
 * @property {string} token
 * @property {string} cluster
 * @property {number} opened
 * @property {number} used
 * @property {number} usedMonotonic The same moment, for a wall clock that is set back or frozen.
 * @property {number} step The upper bits of the last seq.
 * @property {boolean} [laden] Its last response may be more than small.
 * @property {NodeJS.Timeout} [ending] Ends it while it is idle and laden.
 */
/**
 * @typedef {object} Identity A session that is reserved for one request.
 * @property {number} session
 * @property {number} seq That of the request's first write. The others follow it.
 * @property {(place: number) => string} header Returns the `Trivet-Session` of one write.
 * @property {(error: unknown) => unknown} failed Learns from a write's error, and returns the error for its caller.
 * @property {(responseBytes?: number) => void} release Frees the session. The size is given if the request succeeded.
 */
import { hash } from 'node:crypto';
import { parse } from './encoding.js';
import { hasCode, TrivetError } from './errors.js';
import { now } from './time.js';
import { longestCommit } from './transport.js';

const ttl = 120_000;
/** Keeps a seq below 2^53. */
const lastStep = 2 ** 20;
/**
 * An idle session retains its last response, in room that all clients share: as little as 24 MiB. That holds a small response
 * for each of 32 sessions of 500 clients. A session with more ends unless it is reused soon, and with a large one at once if it is spare.
 */
const smallResponseBytes = 1024;
const largeResponseBytes = 64 * 1024;
const ladenIdleTime = 1000;

/**
 * Returns a hash of a text that differs between clones of a process, whose random numbers may not.
 * @type {(text: string, encoding: 'hex' | 'base64url') => string}
 */
export const nonce = (text, encoding) => hash('sha256', `${process.hrtime.bigint()} ${Date.now()} ${process.pid} ${Math.random()}${text}`, encoding);

/**
 * Numbers each write in a session, so that the cluster applies it once however often it is sent.
 *
 * Clones of a process, such as restored VM snapshots, inherit its sessions, and the cluster replays the response to a
 * known seq whatever the request. `Trivet-Replayed` cannot reveal that, because retries and a member's own resends set it
 * too. So the lower 32 bits of a seq are a hash of the request and a nonce, and the upper bits follow the clock. A seq
 * can jump that far only together with the ack, so a session carries one request at a time.
 */
export class Sessions {
  /** The most recently used is last. The array is replaced to discard all sessions, including those in use. @type {Session[]} */
  #idle = [];
  #transport;

  /** @param {Transport} transport */
  constructor(transport) {
    this.#transport = transport;
  }

  /** @type {(call: Call) => Promise<Attempt>} */
  async write(call) {
    const identity = await this.identify(call, call.body ?? '', 1);
    call.headers['trivet-session'] = identity.header(0);
    let attempt;
    try {
      return attempt = await this.#transport.send(call);
    } catch (error) {
      throw identity.failed(error);
    } finally {
      identity.release(attempt?.body.length);
    }
  }

  /** @type {(call: Call, content: string | Uint8Array, writes: number) => Promise<Identity>} */
  async identify(call, content, writes) {
    let taken;
    while (!taken) taken = this.#take() ?? await this.#open(call);
    const session = taken, pool = this.#idle, sent = Date.now(), sentMonotonic = now();
    session.step = Math.max(session.step + 1, Math.min(sent - session.opened, lastStep));
    const digest = nonce(call.method + call.path + hash('sha256', content), 'hex');
    const seq = session.step * 2 ** 32 + parseInt(digest.slice(0, 8), 16) % (2 ** 32 - writes);
    let lost = false;
    return {
      session: session.id, seq,
      header: (place) => `${session.id};seq=${seq + place};ack=${seq - 1}`,
      failed: (error) => {
        const overtaken = error instanceof TrivetError && error.problem.subcode === 'seq_acknowledged';
        session.laden ||= error instanceof TrivetError && error.outcome === 'unknown';
        lost ||= overtaken || hasCode(error, 'session_expired');
        if (lost && pool === this.#idle) this.#idle = [];
        return overtaken ? new TrivetError({ code: 'session_expired', detail: 'a clone of this process used its session', outcome: 'unknown' }, { cause: error }) : error;
      },
      release: (bytes) => {
        if (lost) return;
        if (bytes === undefined) session.laden ||= writes > 1;
        else [session.used, session.usedMonotonic, session.laden] = [sent, sentMonotonic, bytes > smallResponseBytes];
        if ((bytes ?? 0) > largeResponseBytes && pool.length > 0) void this.#end(session, longestCommit);
        else this.#keep(session, pool);
      },
    };
  }

  /** @type {(session: Session, pool: Session[]) => void} */
  #keep(session, pool) {
    pool.push(session);
    if (!session.laden) return;
    session.ending = setTimeout(() => {
      if (pool.includes(session)) pool.splice(pool.indexOf(session), 1);
      void this.#end(session, longestCommit);
    }, ladenIdleTime);
    session.ending.unref?.(); // a browser-like test environment has numbers for timers
  }

  /** Returns an idle session that is far from its expiry, and belongs to the current token and cluster. */
  #take() {
    const { config } = this.#transport, token = config.token();
    for (let session; (session = this.#idle.pop());) {
      const idle = Math.max(Date.now() - session.used, now() - session.usedMonotonic);
      if (session.token !== token || session.cluster !== config.timeline.id || idle >= ttl / 2 || session.step >= lastStep) continue;
      clearTimeout(session.ending);
      return session;
    }
    return undefined;
  }

  /** Returns nothing if the cluster has no room for a session, and another has become idle. @type {(call: Call) => Promise<Session | undefined>} */
  async #open(call) {
    const { deadline, wait = 0, signal } = call, token = this.#transport.config.token();
    /** @type {Call} */
    const opening = {
      method: 'POST', path: '/v1/sessions', headers: { 'content-type': 'application/json' }, body: Buffer.from(`{"ttl":"${ttl}ms"}`), deadline: deadline - wait, signal,
      avoidable: () => this.#idle.length > 0,
    };
    const opened = await this.#transport.send(opening)
      .finally(() => { call.failedAttempts = (call.failedAttempts ?? 0) + (opening.failedAttempts ?? 0); })
      .catch((error) => { if (!hasCode(error, 'overloaded') || !error.problem.retryable) throw error; });
    if (!opened) return undefined;
    const { session: id } = /** @type {{session: number}} */ (parse(opened.body.toString()));
    return { id, token, cluster: this.#transport.config.timeline.id, opened: Date.now(), used: Date.now(), usedMonotonic: now(), step: 0 };
  }

  /** A session that cannot be closed expires. @type {(session: Session, timeout: number) => Promise<void>} */
  async #end({ id, ending }, timeout) {
    clearTimeout(ending);
    await this.#transport.send({ method: 'DELETE', path: `/v1/sessions/${id}`, headers: {}, deadline: now() + timeout }).catch(() => {});
  }

  async close() {
    await Promise.all(this.#idle.splice(0).map((session) => this.#end(session, 500)));
  }
}
