/** @import { Socket } from 'node:net' */
import http from 'node:http';
import https from 'node:https';
import net from 'node:net';
import tls from 'node:tls';
import { urlToHttpOptions } from 'node:url';
import { now } from './time.js';

const maxIdle = 128;
const idleTime = 30_000;

/**
 * The connections to one endpoint. It replaces the pool of Node's agent, which copies its options and sets timers for each request.
 * The queue of calls bounds the connections. A limit here would make a rival wait for the attempt that it races.
 */
export class Pool {
  /** The most recently used is last. @type {{socket: Socket, since: number}[]} */
  #idle = [];
  /** @type {Set<Socket>} */
  #all = new Set();
  /** @type {Buffer | undefined} */
  #tlsSession;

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
      addRequest: (/** @type {http.ClientRequest} */ request) => request.onSocket(this.#take() ?? this.#connect()),
    });
  }

  #take() {
    while (this.#idle[0] && now() - this.#idle[0].since > idleTime) this.#idle.shift()?.socket.destroy();
    for (let idle; (idle = this.#idle.pop());) if (idle.socket.writable) return idle.socket.ref();
    return undefined;
  }

  #connect() {
    const { host, port, secureContext } = this;
    /** @type {Socket} */
    const socket = this.secure ? tls.connect({ host, port, secureContext, servername: net.isIP(host) ? undefined : host, session: this.#tlsSession }) : net.connect(port, host);
    this.#all.add(socket);
    return socket.setNoDelay().setKeepAlive(true, 1000)
      .on('session', (session) => { this.#tlsSession = session; })
      .on('error', () => { this.#tlsSession = undefined; })
      .on('timeout', () => socket.destroy(new Error('no response')))
      .on('close', () => this.#all.delete(socket))
      .on('free', () => {
        if (socket.timeout) socket.setTimeout(0);
        if (this.#idle.push({ socket: socket.unref(), since: now() }) > maxIdle) this.#idle.shift()?.socket.destroy();
      });
  }

  /** @param {(socket: Socket) => boolean} unwanted */
  closeIdle(unwanted) {
    for (const { socket } of this.#idle) if (unwanted(socket)) socket.destroy();
  }

  close() {
    for (const socket of this.#all) socket.destroy();
  }
}
