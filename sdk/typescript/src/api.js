/** @import { Config } from './config.js' */
/** @import { Attempt } from './member.js' */
/** @import { Call } from './transport.js' */
/** @import { RequestOptions } from './types.js' */
/** @typedef {RequestOptions & Pick<Call, 'write' | 'urgent' | 'stream' | 'probed' | 'commitTimeout' | 'attempted' | 'unused' | 'label'>} ApiOptions */
import { bytesOf, parse, segment, stringify } from './encoding.js';
import { closedError, hasCode, TrivetError } from './errors.js';
import { Gate } from './gate.js';
import { observe, trace } from './hooks.js';
import { Sessions } from './sessions.js';
import { Bell, now } from './time.js';
import { Transport } from './transport.js';
import { Turns } from './turns.js';

/**
 * Names the function through which the stores reach a client's `Api`, even from the package's other build. Given a
 * wrapper of the client, or a client whose methods were replaced, it returns undefined.
 */
export const apiProperty = Symbol.for('trivet.api');

const slots = 32;
/** `close` waits for the next pending write for a third of the timeout, up to this. */
const maxDrainTime = 20_000;

/** Encodes calls, queues them, and gives writes an identity. */
export class Api {
  /** Writes that the cluster defers must not hold up reads, and neither may hold up renewals. */
  #gates = { reads: new Gate(slots), writes: new Gate(slots), urgent: new Gate(slots) };
  #sessions;
  /** The number of writes and urgent calls that `close` waits for. */
  #pending = 0;
  #progress = new Bell();
  /** @type {Promise<void> | undefined} */
  #closing;
  /** Called by `close`. @type {Set<() => void>} */
  closers = new Set();
  turns = new Turns();

  /** @param {Config} config */
  constructor(config) {
    this.transport = new Transport(config);
    this.#sessions = new Sessions(this.transport);
  }

  /**
   * @param {string} method
   * @param {string} path
   * @param {ApiOptions} [options]
   * @returns {Promise<Attempt>}
   */
  async send(method, path, options = {}) {
    const { timeout = this.transport.config.timeout, repeatable = method === 'GET' || method === 'HEAD', write = !repeatable, urgent, wait } = options;
    if (this.#closing && !urgent) throw closedError();
    const call = encode(method, path, options, write, now() + timeout + (wait ?? 0));
    const { onCall, traceparent } = this.transport.config;
    if (traceparent && !call.stream) trace(call, traceparent);
    const gate = wait || call.stream ? undefined : this.#gates[urgent ? 'urgent' : write ? 'writes' : 'reads'], drained = gate && (write || urgent);
    if (drained) this.#pending++;
    const turn = gate?.enter(timeout, call.signal), result = turn ? turn.then(() => this.#run(call, repeatable, gate)) : this.#run(call, repeatable, gate);
    if (turn && call.signal) {
      const began = now();
      result.catch((error) => hasCode(error, 'aborted') && gate?.aborted(began));
    }
    if (onCall && !call.stream) observe(call, result, onCall);
    if (drained) result.then(this.#settled, this.#settled);
    return result;
  }

  /** @type {(call: Call, repeatable: boolean, gate?: Gate) => Promise<Attempt>} */
  #run(call, repeatable, gate) {
    const result = repeatable || call.headers['idempotency-key'] ? this.transport.send(call) : this.#sessions.write(call);
    gate?.hold(result);
    return result;
  }

  #settled = () => {
    this.#pending--;
    this.#progress.ring();
  };

  /**
   * @template T
   * @param {string} method
   * @param {string} path
   * @param {ApiOptions} [options]
   * @returns {Promise<T>}
   */
  json(method, path, options) {
    return this.send(method, path, options).then(({ body }) => parse(body.toString()));
  }

  /** Makes `close` wait for a sequence of urgent calls. @param {Promise<void>} cleanup */
  finish(cleanup) {
    this.#pending++;
    cleanup.then(this.#settled, this.#settled);
  }

  close() {
    return this.#closing ??= this.#close();
  }

  async #close() {
    for (const closer of this.closers) closer();
    const drainTime = Math.min(this.transport.config.timeout / 3, maxDrainTime);
    for (let least = Infinity, end = Infinity; this.#pending > 0; await this.#progress.wait(end - now())) {
      if (this.#pending < least) [least, end] = [this.#pending, now() + drainTime];
      if (now() >= end) break;
    }
    await this.#sessions.close();
    this.transport.close();
    for (const gate of Object.values(this.#gates)) gate.close();
  }
}

/** @type {(method: string, path: string, options: ApiOptions, write: boolean, deadline: number) => Call} */
function encode(method, path, options, write, deadline) {
  const { query, guard, wait, signal, urgent, stream, probed, commitTimeout, attempted, unused, label } = options;
  for (const name in query) {
    if (query[name] !== undefined && query[name] !== null) path += `${path.includes('?') ? '&' : '?'}${name}=${encodeURIComponent(String(query[name]))}`;
  }
  /** @type {Record<string, string>} */
  const headers = {};
  let body;
  if (options.body !== undefined) {
    const bytes = bytesOf(options.body);
    // Bytes are copied, because a retry must send the same ones.
    body = bytes ? Buffer.from(bytes) : Buffer.from(stringify(options.body));
    headers['content-type'] = bytes ? 'application/octet-stream' : 'application/json';
  }
  if (guard !== undefined) Object.assign(headers, guardHeader(guard));
  if (options.headers) for (const [name, value] of Object.entries(options.headers)) if (value !== null) headers[name.toLowerCase()] = value;
  return { method, path, headers, body, deadline, wait, signal, write, urgent, stream, probed, commitTimeout, attempted, unused, label };
}

/** @type {(guard: NonNullable<RequestOptions['guard']>) => Record<string, string>} */
function guardHeader(guard) {
  if (typeof guard !== 'string') {
    if (typeof guard.name !== 'string') throw new TypeError('a guard must be a lock or a Trivet-Owner header');
    return { 'trivet-guard': `${segment(guard.name)}=${guard.token}` };
  }
  // Services pass on the header unchecked. The member checks its syntax.
  if (!/[^\t -~]/.test(guard)) return { 'trivet-owner': guard };
  const detail = 'the guard has a character that is not valid in a Trivet-Owner header';
  throw new TrivetError({ code: 'bad_request', detail });
}
