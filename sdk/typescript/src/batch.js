/** @import { Lane } from './batcher.js' */
/** @import { Identity } from './sessions.js' */
/** @import { Call, Exchange } from './transport.js' */
/** @import { OpResult, Problem } from './types.js' */
/**
 * @typedef {object} Entry
 * @property {Call} call
 * @property {string} operation Its JSON, without the closing brace.
 * @property {number} began
 * @property {number} place Its seq is the batch's first plus this.
 * @property {number} doubts The number of attempts that may have applied it, or still may.
 * @property {(result: OpResult | undefined | Promise<OpResult | undefined>) => void} resolve
 * @property {(error: unknown) => void} reject
 */
import { parse } from './encoding.js';
import { TrivetError } from './errors.js';
import { lastShare, unsent } from './gate.js';
import { now, tick } from './time.js';
import { isTransient, outcomeOf, timedOut } from './transport.js';

/** The results of a batch arrive together, so a read whose result is larger than this goes on alone. */
export const resultBytes = 64 * 1024;

/**
 * Independent calls that share a request. A call leaves as soon as it has its result, is aborted or times out, and
 * each attempt carries only the calls that remain. A write has the same seq in all attempts.
 *
 * If the batch fails as a whole, as when a member cannot parse one operation, each call goes on in its own request.
 */
export class Batch {
  /** Of all operations, in UTF-16 units. */
  length = 0;
  #lane;
  /** @type {Set<Entry>} */
  #entries = new Set();
  #places = 0;
  /** Stops the wait for a slot, and the retries, once all calls have left. */
  #emptied = /** @type {AbortSignal & {aborted: boolean}} */ ({ aborted: false });
  #queued = false;
  #waited = false;
  #attempts = 0;
  /** @type {Identity | undefined} */
  #identity;
  /** @type {Problem | undefined} */
  #lastProblem;
  /** @type {NodeJS.Timeout | undefined} */
  #timer;

  /**
   * @param {Lane} lane
   * @param {number} maxStaleness that of all its calls, because it applies to a whole request
   */
  constructor(lane, maxStaleness) {
    this.#lane = lane;
    this.maxStaleness = maxStaleness;
  }

  get size() {
    return this.#entries.size;
  }

  get deadline() {
    let latest = -Infinity;
    for (const { call } of this.#entries) latest = Math.max(latest, call.deadline);
    return latest;
  }

  /** @type {(call: Call, operation: string, began: number) => Promise<OpResult | undefined>} */
  add(call, operation, began) {
    this.length += operation.length;
    return new Promise((resolve, reject) => {
      this.#entries.add({ call, operation, began, place: this.#places++, doubts: 0, resolve, reject });
    });
  }

  /** Waits for a slot. */
  async admitted() {
    const turn = this.#lane.gate.enter(this.deadline - now(), this.#emptied);
    if (!turn) return;
    this.#queued = this.#waited = true;
    this.#expire();
    await turn;
    this.#expire();
    this.#queued = false;
  }

  /** Returns the size of the last response, once all calls have left. */
  async send() {
    this.#expire();
    const [first] = this.#entries;
    if (!first) return 0;
    const { transport, sessions } = this.#lane;
    const { traceparent } = first.call.headers;
    /** @type {Call} */
    const call = {
      method: 'POST',
      path: '/v1/batch?values=json',
      headers: {
        'content-type': 'application/json',
        ...(traceparent && { traceparent }),
        ...(!sessions && this.size > 1 && { 'trivet-result-bytes': String(resultBytes) }),
      },
      deadline: this.deadline,
      maxStaleness: this.maxStaleness,
      signal: this.#emptied,
      attempted: () => this.#attempts++,
      exchange: () => this.#exchange(),
    };
    this.#identity = await sessions?.identify(call, first.operation, this.#places).finally(() => {
      this.#attempts += call.failedAttempts ?? 0;
    });
    let bytes;
    try {
      return (bytes = (await transport.send(call)).body.length);
    } finally {
      this.#expire();
      // Another write in the session would acknowledge the seqs of the calls that go on alone.
      if (![...this.#entries].some(({ doubts }) => doubts > 0)) this.#identity?.release(bytes);
    }
  }

  /** Lets the remaining calls go on alone. A write that may have been applied keeps its identity. */
  disband() {
    if (this.#queued) this.#expire();
    for (const entry of this.#entries) {
      const { call, doubts, place, resolve } = entry;
      this.#leave(entry, this.#attempts);
      if (doubts > 0 && this.#identity) {
        call.doubt = true;
        call.headers['trivet-session'] = this.#identity.header(place);
      }
      resolve(this.#lane.alone(call));
    }
  }

  /** @returns {Exchange} */
  #exchange() {
    this.#expire();
    const entries = [...this.#entries];
    const identity = this.#identity;
    let ops = '';
    for (const entry of entries) {
      entry.doubts++;
      ops += `${ops && ','}${entry.operation}${identity ? `,"seq":${identity.seq + entry.place}` : ''}}`;
    }
    return {
      body: `{${identity ? `"session":${identity.session},"ack":${identity.seq - 1},` : ''}"ops":[${ops}]}`,
      end: (problem, body) => {
        if (problem?.outcome === 'not_applied') for (const entry of entries) entry.doubts--;
        const remaining = problem ?? this.#deliver(entries, body.toString());
        this.#lastProblem = remaining ?? this.#lastProblem;
        return remaining;
      },
    };
  }

  /** Ends the calls that have a result, and returns the problem of another. @type {(entries: Entry[], text: string) => Problem | undefined} */
  #deliver(entries, text) {
    const results = resultsOf(text);
    if (results?.length !== entries.length) return { code: 'bad_response', outcome: 'unknown' };
    let remaining;
    for (const [i, entry] of entries.entries()) {
      const { call, resolve, reject } = entry;
      const result = /** @type {OpResult & {problem?: Problem}} */ (results[i]);
      const { problem } = result;
      if (!this.#entries.has(entry)) continue;
      if (problem?.outcome === 'not_applied') entry.doubts--;
      const avoided = problem?.code === 'overloaded' && entry.doubts === 0 && call.avoidable?.();
      // A read that is too large for a batch goes on alone.
      if (
        problem &&
        !avoided &&
        (isTransient(problem) || problem.code === 'unauthenticated' || (problem.code === 'too_large' && !call.write))
      ) {
        remaining ??= problem;
        continue;
      }
      this.#leave(entry, this.#attempts - 1);
      if (!problem) resolve(call.method === 'GET' ? result : plain(result));
      else if (problem.code === 'key_not_found' && call.method === 'GET') resolve(undefined);
      else {
        const error = new TrivetError({ ...problem, outcome: outcomeOf(problem, call.write, true, entry.doubts > 0) });
        reject(this.#identity?.failed(error) ?? error);
      }
    }
    return remaining;
  }

  /** Ends the calls that were aborted or have run out of time, and runs again while there are others. */
  #expire() {
    const time = now();
    let next = time + tick;
    for (const entry of this.#entries) {
      const { call, began, doubts, reject } = entry;
      const limit = this.#queued ? began + (call.deadline - began) * lastShare : call.deadline;
      const outcome = call.write && doubts > 0 ? 'unknown' : 'not_applied';
      if (call.signal?.aborted) {
        if (this.#waited) this.#lane.gate.aborted(began);
        reject(
          new TrivetError({ code: 'aborted', detail: 'the call was aborted', outcome }, { cause: call.signal.reason }),
        );
      } else if (time < limit) {
        next = Math.min(next, limit);
        continue;
      } else reject(new TrivetError(this.#queued ? { ...unsent } : { ...timedOut(this.#lastProblem), outcome }));
      this.#leave(entry, this.#attempts);
    }
    clearTimeout(this.#timer);
    // A process that has stalled reads the responses that have arrived first.
    if (this.size > 0) this.#timer = setTimeout(() => setImmediate(() => this.#expire()), next - time);
  }

  /** @type {(entry: Entry, failedAttempts: number) => void} */
  #leave(entry, failedAttempts) {
    entry.call.failedAttempts = failedAttempts;
    this.#entries.delete(entry);
    if (this.size > 0) return;
    this.#emptied.aborted = true;
    clearTimeout(this.#timer);
  }
}

/** Returns a result as the call's own route would. @type {(result: OpResult & {replayed?: boolean}) => OpResult} */
// eslint-disable-next-line @typescript-eslint/no-unused-vars
const plain = ({ status, replayed, ...fields }) => /** @type {never} */ ({ revision: 0, ...fields });

/** @type {(text: string) => unknown[] | undefined} */
function resultsOf(text) {
  try {
    return /** @type {{results?: unknown[]}} */ (parse(text)).results;
  } catch {
    return undefined; // a proxy has responded
  }
}
