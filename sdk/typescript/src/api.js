/** @import { Config } from './config.js' */
/** @import { Attempt } from './member.js' */
/** @import { Call } from './transport.js' */
/** @import { OpResult, RequestOptions } from './types.js' */
/**
 * @typedef {object} Operation What a request is as an operation of a batch. Its other fields are those of the request.
 * @property {boolean} [together] Another call follows in the same turn of the event loop, or has preceded it.
 * @property {'get' | 'put' | 'patch' | 'delete' | 'add' | 'txn' | 'enqueue' | 'nack' | 'receive' | 'query' | 'range'} [op]
 * @property {string} [subject] The key, queue or index in the path.
 * @property {string} [id] The job in the path.
 * @property {Uint8Array | string} [encoded] The body, if it is a result of `encodeValue`.
 */
/** @typedef {Omit<RequestOptions, 'timeout' | 'wait'> & {timeout?: number, wait?: number} & Operation & Pick<Call, 'write' | 'urgent' | 'stream' | 'probed' | 'commitTimeout' | 'attempted' | 'avoidable' | 'unused' | 'label' | 'maxStaleness'>} ApiOptions */
import { Batcher } from './batcher.js';
import { bytesOf, parse, segment, stringify } from './encoding.js';
import { closedError, hasCode, orMissing, TrivetError } from './errors.js';
import { Gate } from './gate.js';
import { headerOf } from './headers.js';
import { observe, trace } from './hooks.js';
import { followGuard } from './lock.js';
import { operationOf } from './operation.js';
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

/** Encodes calls, batches and queues them, and gives writes an identity. */
export class Api {
  /** Writes that the cluster defers must not hold up reads, and neither may hold up renewals. */
  #gates = { reads: new Gate(slots), writes: new Gate(slots), urgent: new Gate(slots) };
  #sessions;
  #batchers;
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
    const { reads, writes } = this.#gates;
    // A query or a range can take much longer than a get.
    this.#batchers = { reads: this.#batcher(reads), queries: this.#batcher(reads), writes: this.#batcher(writes, this.#sessions) };
  }

  /** @type {(gate: Gate, sessions?: Sessions) => Batcher} */
  #batcher(gate, sessions) {
    /** @type {(call: Call) => Promise<OpResult | undefined>} */
    const alone = async (call) => {
      let attempt;
      const began = now();
      try {
        // A write that may have been applied must not be refused as unsent.
        attempt = await this.#queue(call, !sessions, call.doubt ? undefined : gate);
      } catch (error) {
        if (call.method === 'GET') return orMissing(error);
        throw error;
      } finally {
        batcher.learn(1, attempt?.body.length ?? 0, attempt?.began ?? began, Infinity); // one impatient call must not shrink the batches of others
      }
      const result = /** @type {OpResult} */ (parse(attempt.body.toString())), remaining = headerOf(attempt.response, 'trivet-remaining');
      if (remaining !== undefined) result.remaining_ms = Number(remaining);
      return result;
    };
    const batcher = new Batcher({ transport: this.transport, gate, sessions, alone, finish: sessions && ((sent) => this.finish(sent)) });
    return batcher;
  }

  /**
   * Sends a request of its own.
   * @param {string} method
   * @param {string} path
   * @param {ApiOptions} [options]
   * @returns {Promise<Attempt>}
   */
  async send(method, path, options = {}) {
    const { repeatable = method === 'GET' || method === 'HEAD', write = !repeatable, urgent, wait } = options;
    const call = this.#prepare(method, path, options, write, now());
    const gate = wait || call.stream ? undefined : this.#gates[urgent ? 'urgent' : write ? 'writes' : 'reads'];
    return this.#follow(call, options, this.#queue(call, repeatable, gate), Boolean(gate && (write || urgent)));
  }

  /**
   * Sends a request together with concurrent ones, if it names its `op`. A get of a missing key returns undefined.
   * @template [T=OpResult]
   * @param {string} method
   * @param {string} path
   * @param {ApiOptions} options
   * @returns {Promise<T>}
   */
  operate(method, path, options) {
    const write = method !== 'GET' && !options.repeatable, began = now(), call = this.#prepare(method, path, options, write, began);
    const batcher = write ? this.#batchers.writes : options.op === 'get' || options.op === 'txn' ? this.#batchers.reads : this.#batchers.queries;
    return /** @type {Promise<T>} */ (this.#follow(call, options, batcher.add(call, options.op && (options.together || batcher.gathers()) ? operationOf(call, options) : undefined, began), write));
  }

  /** @type {(method: string, path: string, options: ApiOptions, write: boolean, began: number) => Call} */
  #prepare(method, path, options, write, began) {
    const { timeout, traceparent } = this.transport.config;
    if (this.#closing && !options.urgent) throw closedError();
    const call = encode(method, path, options, write, began + (options.timeout ?? timeout) + (options.wait ?? 0));
    if (traceparent && !call.stream) trace(call, traceparent);
    return call;
  }

  /** @type {<T>(call: Call, options: ApiOptions, result: Promise<T>, drained: boolean) => Promise<T>} */
  #follow(call, { guard }, result, drained) {
    const { onCall } = this.transport.config;
    if (onCall && !call.stream) observe(call, result, onCall);
    if (typeof guard === 'object') followGuard(guard, result);
    if (drained) this.finish(result);
    return result;
  }

  /** @type {(call: Call, repeatable: boolean, gate?: Gate) => Promise<Attempt>} */
  #queue(call, repeatable, gate) {
    const began = now(), turn = gate?.enter(call.deadline - began, call.signal);
    if (!turn) return this.#run(call, repeatable, gate);
    const result = turn.then(() => this.#run(call, repeatable, gate));
    if (call.signal) result.catch((error) => hasCode(error, 'aborted') && gate?.aborted(began));
    return result;
  }

  /** @type {(call: Call, repeatable: boolean, gate?: Gate) => Promise<Attempt>} */
  #run(call, repeatable, gate) {
    const result = repeatable || call.doubt || call.headers['idempotency-key'] ? this.transport.send(call) : this.#sessions.write(call);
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

  /** Makes `close` wait for a write, or for a sequence of urgent calls. @param {Promise<unknown>} cleanup */
  finish(cleanup) {
    this.#pending++;
    cleanup.then(this.#settled, this.#settled);
  }

  get closing() {
    return this.#closing !== undefined;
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
  const { query, guard, wait, signal, urgent, stream, probed, commitTimeout, attempted, avoidable, unused, label, maxStaleness } = options;
  for (const name in query) {
    if (query[name] !== undefined && query[name] !== null) path += `${path.includes('?') ? '&' : '?'}${name}=${encodeURIComponent(String(query[name]))}`;
  }
  /** @type {Record<string, string>} */
  const headers = {};
  let body = options.encoded;
  if (options.body !== undefined) {
    const bytes = bytesOf(options.body);
    // Bytes are copied, because a retry must send the same ones.
    body = bytes ? Buffer.from(bytes) : stringify(options.body);
  }
  if (body !== undefined) headers['content-type'] = typeof body === 'string' ? 'application/json' : 'application/octet-stream';
  if (guard !== undefined) Object.assign(headers, guardHeader(guard));
  if (options.headers) for (const [name, value] of Object.entries(options.headers)) if (value !== null) headers[name.toLowerCase()] = value;
  return { method, path, headers, body, deadline, wait, signal, write, urgent, stream, probed, commitTimeout, attempted, avoidable, unused, label, maxStaleness };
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
