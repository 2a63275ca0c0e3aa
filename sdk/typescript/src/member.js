/** @import { Config } from './config.js' */
/** @import { Call } from './transport.js' */
/** @import { Problem } from './types.js' */
import http from 'node:http';
import https from 'node:https';
import { parse } from './encoding.js';
import { now } from './time.js';

const probeEvery = 500;
/** A connection that is silent for longer has failed. Members time out after 5 s, and send a watch's progress at least every 9 s. */
export const silence = 15_000;

/** One endpoint, with its connections and its last known health. */
export class Member {
  /** When it last served a call, and when it last reported ready. */
  heard = -Infinity;
  confirmed = -Infinity;
  #ready = true;
  #probed = -Infinity;
  #probing = false;

  /**
   * @param {URL} url
   * @param {Config} config
   */
  constructor(url, config) {
    this.url = url;
    this.protocol = url.protocol === 'https:' ? https : http;
    this.seesToken = this.protocol === https || !config.secured;
    const agent = (/** @type {number} */ maxSockets) => new this.protocol.Agent({ keepAlive: true, maxSockets, timeout: 30_000, secureContext: config.tls });
    // The limits bound the TLS handshakes of a burst. Renewals and waits do not queue behind it.
    this.agents = { normal: agent(32), urgent: agent(8), waiting: agent(Infinity) };
  }

  /**
   * Returns the last known readiness, and refreshes it in the background.
   * @param {number} patience how long a probe may take
   */
  ready(patience) {
    if (!this.#probing && now() - this.#probed > probeEvery) {
      [this.#probing, this.#probed] = [true, now()];
      new Attempt(this, { method: 'GET', path: '/readyz', urgent: true }, '', ({ problem }) => {
        [this.#probing, this.#ready] = [false, !problem];
        this.confirmed = problem ? -Infinity : now();
      }).unref();
    }
    return this.#ready && !(this.#probing && now() - this.#probed > patience);
  }
}

/** One HTTP request to one member. */
export class Attempt {
  began = now();
  /** Until it has a connection, the member cannot have seen it. */
  #sent = false;
  /** Set if it failed. @type {Problem | undefined} */
  problem;
  /** @type {http.IncomingMessage | undefined} */
  response;
  body = Buffer.alloc(0);
  done = false;
  #background = false;
  #request;

  /**
   * @param {Member} member
   * @param {Call} call
   * @param {string} token
   * @param {(attempt: Attempt) => void} report called once, at the end
   */
  constructor(member, call, token, report) {
    this.member = member;
    this.token = token;
    const finish = (/** @type {Problem | undefined} */ problem) => {
      if (this.done) return;
      [this.done, this.problem] = [true, problem];
      report(this);
    };
    const broken = (/** @type {NodeJS.ErrnoException} */ error) => finish({
      code: 'unavailable', detail: `${member.url.origin}: ${error.message || error.code}`, retryable: true, outcome: this.#sent ? 'unknown' : 'not_applied',
    });
    const headers = { ...(token && member.seesToken && { authorization: `Bearer ${token}` }), ...(call.body && { 'content-length': call.body.length }), ...call.headers };
    const request = this.#request = member.protocol.request(member.url, {
      method: call.method, path: member.url.pathname.replace(/\/$/, '') + call.path, headers, timeout: silence + (call.wait ?? 0),
      agent: member.agents[call.wait || call.stream ? 'waiting' : call.urgent ? 'urgent' : 'normal'],
    });
    request.on('error', broken).on('timeout', () => request.destroy(new Error('no response')));
    request.on('socket', (socket) => {
      socket.setNoDelay();
      if (this.#background) socket.unref();
      if (socket.connecting) socket.once(member.protocol === https ? 'secureConnect' : 'connect', () => { this.#sent = true; });
      else this.#sent = true;
    });
    request.on('response', (response) => {
      this.response = response.on('error', broken);
      const status = response.statusCode ?? 0, ok = status < 300 || status === 304;
      if (ok && call.stream) {
        request.setTimeout(0);
        return finish(undefined);
      }
      /** @type {Buffer[]} */
      const chunks = [];
      response.on('data', (chunk) => chunks.push(chunk)).on('end', () => {
        this.body = Buffer.concat(chunks);
        finish(ok ? undefined : problemOf(status, this.body.toString()));
      });
    });
    request.end(call.body);
  }

  /** Lets it finish without keeping the process alive. */
  unref() {
    this.#background = true;
    this.#request.socket?.unref();
  }

  /** Drops it only if it has no connection yet. Aborting it later would cost a TLS handshake, which a busy process cannot afford. */
  abandon() {
    if (this.#request.socket) this.unref();
    else this.#request.destroy();
  }
}

/** @type {(status: number, text: string) => Problem} */
function problemOf(status, text) {
  try {
    const problem = /** @type {Problem} */ (parse(text));
    if (typeof problem.code === 'string' && problem.outcome) return problem;
  } catch {
    // A proxy has responded.
  }
  const retryable = status >= 500 || status === 408 || status === 429;
  return { code: retryable ? 'unavailable' : 'bad_response', status, detail: `status ${status}: ${text.slice(0, 200)}`, retryable, outcome: 'unknown' };
}
