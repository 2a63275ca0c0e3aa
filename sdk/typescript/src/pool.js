/** @import { Socket } from 'node:net' */
import dns from 'node:dns';
import http from 'node:http';
import https from 'node:https';
import net from 'node:net';
import tls from 'node:tls';
import { urlToHttpOptions } from 'node:url';
import { now, tick } from './time.js';

const maxIdle = 128;
const idleTime = 30_000;
/** A member with 1 GiB accepts 4,096 connections, so hundreds of clients cannot each keep those of their last burst. */
const keptIdle = 4;
const spareIdleTime = 5000;
const connectTime = 15_000;
/** Node cannot exit during a TCP handshake, even that of an unreferenced socket, so one that no call needs ends sooner. */
const unneededConnectTime = 1000;
const maxHandshakes = 4;

/**
 * The connections to one endpoint. It replaces the pool of Node's agent, which copies its options and sets timers for each request.
 * A request takes the first connection that becomes free or ready. Only a few handshakes run at once, because a process
 * that is short of CPU would finish none of many. The queue of calls bounds the total.
 */
export class Pool {
  /** The most recently used is last. @type {{socket: Socket, since: number}[]} */
  #idle = [];
  /** @type {Set<Socket>} */
  #all = new Set();
  /** @type {Buffer | undefined} */
  #tlsSession;
  /** Requests without a connection, oldest first, and whether one is being opened for them. @type {Map<http.ClientRequest, boolean>} */
  #waiting = new Map();
  /** Requests that must not keep the process alive, except while their function says that a call needs them. @type {WeakMap<http.ClientRequest, () => boolean>} */
  background = new WeakMap();
  /** When each pending handshake began. @type {Map<Socket, number>} */
  #handshakes = new Map();
  #handshakeTime = 0;
  /** Selects the address that a new connection tries first. */
  #turn = 0;
  /** The place of the address that the resolver first preferred. @type {number | undefined} */
  #offset;
  /** @type {NodeJS.Timeout | undefined} */
  #timer;
  /** @type {NodeJS.Timeout | undefined} */
  #trimmer;

  /**
   * @param {URL} url
   * @param {tls.SecureContext} [secureContext]
   */
  constructor(url, secureContext) {
    this.secure = url.protocol === 'https:';
    this.secureContext = secureContext;
    this.host = String(urlToHttpOptions(url).hostname);
    this.port = Number(url.port || (this.secure ? 443 : 80));
    this.agent = Object.assign(new (this.secure ? https : http).Agent({ keepAlive: true, secureContext }), {
      addRequest: (/** @type {http.ClientRequest} */ request) => {
        const socket = this.#take();
        if (socket) return request.onSocket(socket);
        this.#waiting.set(request, false);
        this.#grow();
      },
    });
  }

  #take() {
    while (this.#idle[0] && now() - this.#idle[0].since > idleTime) this.#idle.shift()?.socket.destroy();
    for (let idle; (idle = this.#idle.pop());) if (idle.socket.writable) return idle.socket.ref();
    return undefined;
  }

  /** Opens connections for waiting requests. An overdue handshake may be with a hung member, so it does not count. */
  #grow() {
    clearTimeout(this.#timer);
    const overdue = now() - Math.min(Math.max(4 * this.#handshakeTime, 200), 5000);
    let room = maxHandshakes - [...this.#handshakes.values()].filter((began) => began > overdue).length;
    for (const [request, opening] of this.#waiting) {
      if (opening) continue;
      if (room-- <= 0) return void (this.#timer = setTimeout(() => this.#grow(), tick).unref());
      this.#waiting.set(request, true);
      this.#connect(request);
    }
  }

  /**
   * Starts each connection at another of the host's addresses. Node moves on only if a TCP handshake fails, and the kernel
   * of a hung member still completes it.
   * @type {net.LookupFunction}
   */
  #lookup = (host, options, done) => {
    const turn = this.#turn++;
    dns.lookup(host, { ...options, all: true }, (error, found) => {
      const [preferred] = error ? [] : found;
      if (!preferred) return done(error, []);
      // A resolver may rotate the addresses too, which must not cancel this out. Node tries the other family by itself.
      const sorted = found.filter(({ family }) => family === preferred.family).sort((a, b) => a.address.localeCompare(b.address));
      const first = sorted[((this.#offset ??= sorted.indexOf(preferred)) + turn) % sorted.length] ?? preferred;
      if (options.all) done(null, [first, ...found.filter((each) => each !== first)]);
      else done(null, first.address, first.family);
    });
  };

  /** @param {http.ClientRequest} request */
  #connect(request) {
    const { host, port, secureContext } = this, lookup = this.#lookup, began = now();
    /** @type {Socket} */
    const socket = this.secure ? tls.connect({ host, port, lookup, secureContext, servername: net.isIP(host) ? undefined : host, session: this.#tlsSession }) : net.connect({ host, port, lookup });
    this.#all.add(socket);
    this.#handshakes.set(socket, began);
    /** @type {NodeJS.Timeout | undefined} */
    let timer;
    const endIfUnneeded = () => {
      if (socket.connecting && this.#waiting.keys().every((each) => this.background.get(each)?.() === false)) socket.destroy(new Error('no response'));
    };
    const settle = (/** @type {Error | undefined} */ error) => {
      if (!this.#handshakes.delete(socket)) return;
      clearInterval(timer);
      if (error) {
        this.#tlsSession = undefined;
        if (this.#waiting.has(request)) this.cancel(request, error);
      } else {
        this.#handshakeTime = now() - began;
        this.#offer(socket, this.#waiting.has(request) ? request : undefined);
      }
      this.#grow();
    };
    socket.setNoDelay().setKeepAlive(true, 1000).setTimeout(connectTime).unref()
      .once(this.secure ? 'secureConnect' : 'connect', settle)
      .once('connectionAttempt', () => (timer = setInterval(endIfUnneeded, unneededConnectTime)).unref?.())
      .on('error', settle)
      .on('session', (session) => { this.#tlsSession = session; })
      .on('timeout', () => socket.destroy(new Error('no response')))
      .on('close', () => { this.#all.delete(socket); settle(new Error('the connection was closed')); })
      .on('free', () => this.#offer(socket));
  }

  /** @type {(socket: Socket, request?: http.ClientRequest) => void} */
  #offer(socket, request = this.#waiting.keys().next().value) {
    if (!socket.writable) return;
    if (socket.timeout) socket.setTimeout(0);
    if (request && this.#waiting.delete(request)) request.onSocket(socket.ref());
    else if (this.#idle.push({ socket: socket.unref(), since: now() }) > maxIdle) this.#idle.shift()?.socket.destroy();
    if (!this.#trimmer) this.#trim();
  }

  /** Closes the spare connections that have not been needed for a while, and runs again while there are others. */
  #trim() {
    while (this.#idle.length > keptIdle && this.#idle[0] && now() - this.#idle[0].since > spareIdleTime) this.#idle.shift()?.socket.destroy();
    this.#trimmer = this.#idle.length > keptIdle ? setTimeout(() => this.#trim(), spareIdleTime / 5) : undefined;
    this.#trimmer?.unref?.();
  }

  /** Fails a request. A handshake that it has started continues, for later ones. @type {(request: http.ClientRequest, error?: Error) => void} */
  cancel(request, error) {
    request.destroy(error);
    // Node emits a request's error only once its agent has responded.
    if (this.#waiting.delete(request)) request.onSocket(/** @type {never} */ (undefined));
  }

  /** @param {(socket: Socket) => boolean} unwanted */
  closeIdle(unwanted) {
    for (const { socket } of this.#idle) if (unwanted(socket)) socket.destroy();
  }

  close() {
    clearTimeout(this.#trimmer);
    for (const request of this.#waiting.keys()) this.cancel(request);
    for (const socket of this.#all) socket.destroy();
  }
}
