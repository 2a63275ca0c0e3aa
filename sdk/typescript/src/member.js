/** @import { Config } from './config.js' */
/** @import { Call, Exchange } from './transport.js' */
/** @import { Problem } from './types.js' */
import http from 'node:http';
import https from 'node:https';
import { parse } from './encoding.js';
import { headerOf } from './headers.js';
import { Pool } from './pool.js';
import { now } from './time.js';

const empty = Buffer.alloc(0);
const probePath = '/readyz';
/** Any proxy forwards it. It has no route, but the error names the cluster. @type {Call} */
const identityProbe = { method: 'GET', path: '/v1/', headers: {}, deadline: Infinity };
const probeEvery = 500;
/** A starved member raises the patience with its own slow responses, which must not excuse it. */
const longestProbe = 1000;
/** A connection that is silent for longer has failed. Members time out after 5 s, and send a watch's progress at least every 9 s. */
export const silence = 15_000;
/** Bounds the connections that a hung member ties up. */
const maxAbandoned = 128;

/** The ID of the member that last responded on a connection. @type {WeakMap<object, unknown>} */
const nodes = new WeakMap();

/** One endpoint, with its connections and its last known health. */
export class Member {
  /** When it last served a call, and when it last reported ready. */
  heard = -Infinity;
  confirmed = -Infinity;
  /** When the latest probe began that got any response. */
  alive = -Infinity;
  /** When the newest attempt that it has served began. */
  newest = -Infinity;
  /** Attempts that outlive their calls, oldest first. @type {Set<Attempt>} */
  abandoned = new Set();
  /** When its connections were last presumed dead. */
  dropped = -Infinity;
  /** Whether it has said that it is stopping, since its last probe. */
  stopping = false;
  closed = false;
  /** The ID of the cluster that last responded here. It is '' if the endpoint is used without one. @type {string | undefined} */
  cluster;
  /** When the first two responses since its last one were due. Both are NaN once that has led to `dropped`. */
  #due = { first: Infinity, second: Infinity };
  #ready = true;
  #probed = -Infinity;
  #probing = false;
  /** The plain connections from before a switch to HTTPS. @type {Pool | undefined} */
  #formerPool;

  /**
   * @param {URL} url
   * @param {Config} config
   */
  constructor(url, config) {
    this.url = url;
    this.config = config;
    this.balanced = config.endpoints.length === 1;
    if (this.balanced) this.cluster = ''; // there is no choice, so no call waits for a probe
    this.base = url.pathname.replace(/\/$/, '');
    this.pool = new Pool(url, config.tls);
  }

  /** Whether it gets calls without a probe. A response from another cluster would come too late to keep a write out of it. */
  get admitted() { return this.cluster === '' || this.cluster === this.config.timeline.id; }

  /** Learns from a response which cluster is here. Returns an explanation if it is the wrong one. @param {http.IncomingMessage} response */
  identify(response) {
    const cluster = headerOf(response, 'trivet-cluster') ?? '', { statusCode = 0 } = response, { timeline } = this.config;
    if (cluster) this.cluster = cluster;
    else if (statusCode < 500) this.cluster ??= ''; // a proxy may hide the header, or answer probes itself
    if (timeline.accepts(cluster, response)) return undefined;
    return `the member at ${this.url.host} belongs to cluster ${cluster}, which was not recovered or restored from this client's cluster ${timeline.id}: `
      + 'check the endpoints, or open a new client to use that cluster';
  }

  get schemeless() { return this.config.schemeless.has(this.url); }

  /**
   * Over plain HTTP, a client with a CA sends no token, and an API token needs an explicit `http://`. A secured member
   * refuses such a request anyway, and an unsecured one needs no token. Other tokens are for a proxy.
   * @param {string} token
   */
  sees(token) {
    return this.pool.secure || !(this.config.secured || (this.schemeless && token.startsWith('tv1.')));
  }

  /** Switches later attempts to HTTPS. They get a new pool, so that none can be given a plain connection. */
  useHttps() {
    if (this.pool.secure) return;
    const url = Object.assign(new URL(this.url), { protocol: 'https:', port: String(this.pool.port) });
    [this.#formerPool, this.pool] = [this.pool, new Pool(url, this.config.tls)];
    this.#formerPool.closeIdle(() => true);
  }

  close() {
    this.closed = true;
    this.#formerPool?.close();
    this.pool.close();
  }

  /**
   * Asks for its readiness. The next attempt reuses the connection of a probe that has just succeeded.
   * @param {(probe: Attempt) => void} report
   * @param {() => boolean} [needed] whether a call is waiting for it
   */
  probe(report, needed) {
    new Attempt(this, { method: 'GET', path: probePath, headers: {}, deadline: Infinity }, '', report).abandon(needed);
  }

  /**
   * Times a probe, without keeping the process alive. The result is undefined unless the member is ready.
   * @returns {Promise<number | undefined>}
   */
  roundTrip() {
    return new Promise((resolve) => {
      if (this.closed) return resolve(undefined);
      const timer = setTimeout(resolve, longestProbe, undefined);
      timer.unref?.();
      this.probe(({ problem, began }) => {
        clearTimeout(timer);
        // A client that returns to this member must not leave again for what it saw before it left.
        if (!problem) this.#ready = true;
        resolve(problem ? undefined : now() - began);
      });
    });
  }

  /** @param {number} time when a request's response is due */
  expect(time) {
    const due = this.#due;
    due.second = Math.min(due.second, Math.max(due.first, time));
    due.first = Math.min(due.first, time);
  }

  /**
   * A stopping member closes every connection, so that each call would cost it a handshake. It counts as not ready at once.
   * @param {boolean} stopping whether the response says so
   */
  responded(stopping) {
    this.#due.first = this.#due.second = Infinity;
    this.stopping = stopping;
  }

  /**
   * Closes the idle connections if two responses are late and no other has arrived, once per silence. A firewall may have
   * dropped them all, or the address may have changed, and each would cost an attempt.
   * @param {number} patience
   */
  dropIfSilent(patience) {
    if (!(now() - this.#due.second > patience)) return;
    this.dropped = now();
    this.#due.first = this.#due.second = NaN;
    this.pool.closeIdle(() => true);
  }

  /** Closes the idle connections that a balancer has given to one member. @param {unknown} node */
  disconnect(node) {
    this.pool.closeIdle((socket) => nodes.get(socket) === node);
  }

  /**
   * Returns the last known readiness, and refreshes it in the background.
   * @param {number} patience how long a probe may take, up to `longestProbe`
   */
  ready(patience) {
    if (!this.#probing && now() - this.#probed > probeEvery) {
      [this.#probing, this.#probed] = [true, now()];
      this.probe(({ problem, response, began }) => {
        if (response) this.alive = began;
        [this.#probing, this.#ready, this.stopping] = [false, !problem, false];
        this.confirmed = problem ? -Infinity : now();
      });
    }
    return this.#ready && !this.stopping && !(this.#probing && now() - this.#probed > Math.min(patience, longestProbe));
  }
}

/** One HTTP request to one member. */
export class Attempt {
  began = now();
  /** Until it has a connection, the member cannot have seen it. */
  sent = false;
  /** The ID of the member at the other end, if it is known. @type {unknown} */
  node;
  /** Set if it failed. @type {Problem | undefined} */
  problem;
  /** @type {http.IncomingMessage | undefined} */
  response;
  /** @type {Buffer} */
  body = empty;
  done = false;
  #background = false;
  /** Unset while its member is being probed for admission. @type {http.ClientRequest | undefined} */
  #request;
  #canceled = false;
  #pool;
  #wait;
  #watched = false;
  #received = Infinity;

  /**
   * @param {Member} member
   * @param {Call} call
   * @param {string} token
   * @param {(attempt: Attempt) => void} report called once, at the end
   */
  constructor(member, call, token, report) {
    this.member = member;
    this.token = token;
    this.#wait = call.wait ?? 0;
    this.#pool = member.pool;
    if (member.admitted || call.path === probePath || call === identityProbe) {
      this.#send(call, report);
      return;
    }
    // The promise lets the probe's connection become free first.
    const needed = () => !this.#canceled;
    void new Promise((resolve) => member.probe(resolve, needed)).then((/** @type {Attempt} */ probe) => {
      const hidesAnother = probe.proxied && member.cluster && !member.admitted && !member.closed && needed();
      return hidesAnother ? new Promise((resolve) => new Attempt(member, identityProbe, token, resolve).abandon(needed)) : probe;
    }).then((/** @type {Attempt} */ { problem, proxied }) => {
      if ((member.admitted || (proxied && !member.cluster)) && !member.closed && !this.#canceled) return this.#send(call, report);
      const unsent = { code: 'unavailable', detail: `${member.url.host} has not shown which cluster it belongs to`, ...problem };
      [this.done, this.problem] = [true, { ...unsent, retryable: true, outcome: 'not_applied' }];
      report(this);
    }).catch((error) => {
      [this.done, this.problem] = [true, { code: 'bad_request', detail: String(error), outcome: 'not_applied' }]; // Node has refused a header or the path
      report(this);
    });
  }

  /** @type {(call: Call, report: (attempt: Attempt) => void) => void} */
  #send(call, report) {
    const { member, token } = this;
    /** @type {Exchange | undefined} */
    let exchange;
    const finish = (/** @type {Problem | undefined} */ problem, /** @type {import('node:net').Socket | undefined} */ socket = undefined) => {
      if (this.done) return;
      [this.done, this.problem] = [true, exchange ? exchange.end(problem, this.body) : problem];
      // The balancer may give a new connection to a healthy member.
      const status = this.problem?.status ?? 0;
      if (member.balanced && (status >= 500 || status === 421)) socket?.destroy();
      member.abandoned.delete(this);
      report(this);
    };
    const broken = (/** @type {NodeJS.ErrnoException} */ error) => finish({
      code: 'unavailable', detail: `${secure ? 'https' : 'http'}://${member.url.host}: ${error.message || error.code}`, retryable: true, outcome: this.sent ? 'unknown' : 'not_applied',
    });
    /** @type {Record<string, string | number>} */
    const headers = {};
    if (token && member.sees(token)) headers.authorization = `Bearer ${token}`;
    if (call.body) headers['content-length'] = Buffer.byteLength(call.body);
    Object.assign(headers, call.headers);
    const { host, port, agent, secure } = this.#pool = member.pool, path = member.base + targetOf(call, member.config.timeline);
    const request = this.#request = (secure ? https : http).request({ host, port, agent, method: call.method, path, headers });
    member.expect(this.began + this.#wait);
    request.on('error', broken);
    request.on('socket', (socket) => {
      this.node = nodes.get(socket);
      if (this.#watched) socket.setTimeout(silence + this.#wait);
      if (this.#background) socket.unref();
      if (socket.connecting) socket.once(secure ? 'secureConnect' : 'connect', () => { this.sent = true; });
      else this.sent = true;
      if (call.exchange) request.end((exchange = call.exchange()).body);
    });
    request.on('response', (response) => {
      this.response = response.on('error', broken);
      member.responded(headerOf(response, 'trivet-stopping') !== undefined);
      const status = response.statusCode ?? 0, ok = (status < 300 || status === 304) && !isForeignPage(call, response);
      const { socket } = response;
      if (member.balanced) nodes.set(socket, this.node = headerOf(response, 'trivet-node'));
      const foreign = member.identify(response);
      if (foreign) {
        // Another cluster knows none of this client's sessions. Behind a balancer, a new connection may reach the right one.
        finish({ code: 'wrong_cluster', detail: foreign, retryable: true, outcome: 'trivet-session' in call.headers ? 'not_applied' : 'unknown' });
        return void (member.balanced || call.stream ? socket.destroy() : response.resume());
      }
      if (ok && call.stream) {
        socket.setTimeout(0);
        return finish(undefined);
      }
      /** @type {Buffer[]} */
      const chunks = [];
      response.on('data', (chunk) => chunks.push(chunk)).on('end', () => {
        this.body = Buffer.concat(chunks);
        if (status === 426 && member.schemeless && !secure) {
          member.useHttps();
          return finish({ code: 'unavailable', detail: `${member.url.host} requires HTTPS`, retryable: true, outcome: 'not_applied' });
        }
        finish(ok ? undefined : problemOf(status, this.body.toString()), socket);
      });
    });
    if (!call.exchange) request.end(call.body);
  }

  /** Whether a proxy has responded in the member's place. If it does that to probes, only a call can show the cluster. */
  get proxied() {
    const headers = this.response?.headers;
    return headers !== undefined && !headers['trivet-node'] && !headers['trivet-cluster'];
  }

  /** How long a running member has held it, as far as regular calls of this method show. Behind a balancer, the call must be `probed`. */
  held() {
    if (this.done || !this.sent || !(this.member.balanced || this.member.alive > this.began)) return 0;
    this.#received = Math.min(this.#received, now());
    return now() - this.#received;
  }

  /** Makes it fail once its connection falls silent. Most attempts end before they need this timer. */
  watch() {
    if (this.#watched || this.done) return;
    this.#watched = true;
    this.#request?.socket?.setTimeout(silence + this.#wait);
  }

  /** Lets it finish without keeping the process alive. Aborting it would cost a TLS handshake, which a busy process cannot afford. */
  abandon(needed = () => false) {
    this.#background = true;
    this.#request?.socket?.unref();
    if (this.#request && !this.member.balanced) this.#pool.background.set(this.#request, needed); // at a balancer, a call waits for each probe
    this.watch();
    if (this.#wait) return; // it may yet deliver a lock or jobs, which must be released
    const { abandoned } = this.member, [oldest] = abandoned.add(this);
    if (abandoned.size > maxAbandoned) oldest?.cancel();
  }

  cancel() {
    this.member.abandoned.delete(this);
    this.#canceled = true;
    if (this.#request) this.#pool.cancel(this.#request);
  }
}

/** Returns the path and query of an attempt. @type {(call: Call, timeline: Config['timeline']) => string} */
function targetOf({ path, commitTimeout, maxStaleness }, timeline) {
  if (commitTimeout) return `${path}?timeout=${commitTimeout}ms`;
  if (!maxStaleness) return path;
  // Each attempt names the revision again, because an earlier one may have found a successor cluster.
  return `${path}${path.includes('?') ? '&' : '?'}consistency=bounded&max_staleness=${maxStaleness}ms&min_revision=${timeline.revision}`;
}

/** Reports whether another server, such as a login page, has responded in a member's place. @type {(call: Call, response: http.IncomingMessage) => boolean} */
const isForeignPage = ({ path }, response) => !headerOf(response, 'trivet-node') && Boolean(response.headers['content-type']?.startsWith('text/')) && path.startsWith('/v1/');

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
