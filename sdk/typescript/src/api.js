/** @import { Config } from './config.js' */
/** @import { Attempt } from './member.js' */
/** @import { Call } from './transport.js' */
/** @import { RequestOptions } from './types.js' */
/** @typedef {RequestOptions & Pick<Call, 'write' | 'urgent' | 'stream' | 'optional' | 'unused'>} ApiOptions */
/** @typedef {{id: number, token: string, used: number, seq: number, pending: Set<number>}} Session */
import { parse, segment, stringify } from './encoding.js';
import { hasCode, TrivetError } from './errors.js';
import { now, pause } from './time.js';
import { Transport } from './transport.js';

const sessionTtl = 120_000;

/** Encodes requests, and numbers each write in a session, so that the cluster applies it once however often it is sent. */
export class Api {
  /** @type {Session | undefined} */
  #session;
  #opening = false;
  /** Called by `close`. @type {Set<() => void>} */
  closers = new Set();

  /** @param {Config} config */
  constructor(config) {
    this.transport = new Transport(config);
  }

  /**
   * @param {string} method
   * @param {string} path
   * @param {ApiOptions} [options]
   * @returns {Promise<Attempt>}
   */
  async send(method, path, options = {}) {
    const { body, guard, timeout = this.transport.config.timeout, repeatable = method === 'GET' || method === 'HEAD' } = options;
    const query = Object.entries(options.query ?? {}).flatMap(([name, value]) => (value === undefined ? [] : `${name}=${encodeURIComponent(String(value))}`));
    /** @type {Record<string, string>} */
    const headers = {};
    if (body !== undefined) headers['content-type'] = body instanceof Uint8Array ? 'application/octet-stream' : 'application/json';
    if (guard) headers['trivet-guard'] = `${segment(guard.name)}=${guard.token}`;
    for (const [name, value] of Object.entries(options.headers ?? {})) headers[name.toLowerCase()] = value;
    const call = {
      ...options, method, headers, timeout, write: options.write ?? !repeatable,
      path: query.length > 0 ? `${path}${path.includes('?') ? '&' : '?'}${query.join('&')}` : path,
      // Bytes are copied, because a retry must send the same ones.
      body: body === undefined ? undefined : body instanceof Uint8Array ? Buffer.from(body) : Buffer.from(stringify(body)),
    };
    return repeatable || headers['idempotency-key'] ? this.transport.send(call) : this.#write(call, now() + timeout);
  }

  /**
   * @template T
   * @param {string} method
   * @param {string} path
   * @param {ApiOptions} [options]
   * @returns {Promise<T>}
   */
  async json(method, path, options) {
    return parse((await this.send(method, path, options)).body.toString());
  }

  /** @type {(call: Call, deadline: number) => Promise<Attempt>} */
  async #write(call, deadline) {
    const session = await this.#open(deadline, call.signal), headers = { ...call.headers }, sent = now();
    let seq = 0;
    // A full session has space again only once `ack` passes its responses, so a refused write gives up its number.
    const identify = (/** @type {boolean} */ refused) => {
      if (refused) session.pending.delete(seq);
      if (refused || !seq) session.pending.add(seq = ++session.seq);
      const [oldest = seq] = session.pending;
      headers['trivet-session'] = `${session.id};seq=${seq};ack=${oldest - 1}`;
    };
    try {
      const attempt = await this.transport.send({ ...call, headers, identify, timeout: deadline - sent });
      session.used = Math.max(session.used, sent);
      return attempt;
    } catch (error) {
      if (hasCode(error, 'session_expired')) session.used = -Infinity;
      throw error;
    } finally {
      session.pending.delete(seq);
    }
  }

  /**
   * Returns a session that is far from its expiry, and belongs to the current token. One caller opens it, and the others wait.
   * @type {(deadline: number, signal?: AbortSignal) => Promise<Session>}
   */
  async #open(deadline, signal) {
    for (;; await pause(5)) {
      const token = this.transport.config.token(), used = now();
      if (this.#session?.token === token && used - this.#session.used < sessionTtl / 2) return this.#session;
      if (!this.#opening) {
        this.#opening = true;
        try {
          /** @type {{session: number}} */
          const { session: id } = await this.json('POST', '/v1/sessions', { body: { ttl: `${sessionTtl}ms` }, repeatable: true, urgent: true, timeout: deadline - used, signal });
          return this.#session = { id, token, used: now(), seq: 0, pending: new Set() };
        } finally {
          this.#opening = false;
        }
      }
      if (signal?.aborted) throw new TrivetError({ code: 'aborted', detail: 'the call was aborted' }, { cause: signal.reason });
      if (used >= deadline) throw new TrivetError({ code: 'unavailable', detail: 'no member opened a session in time' });
    }
  }

  async close() {
    const session = this.#session;
    this.#session = undefined;
    for (const closer of this.closers) closer();
    // A session that cannot be closed expires.
    if (session) await this.send('DELETE', `/v1/sessions/${session.id}`, { repeatable: true, timeout: 500 }).catch(() => {});
    this.transport.close();
  }
}
