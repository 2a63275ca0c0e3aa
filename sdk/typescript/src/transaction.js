// Runs a function as a serializable transaction, with optimistic concurrency control. Updates and jobs build on this.
/** @import { Api, ApiOptions } from './api.js' */
/** @import { OnceRecord } from './once.js' */
/** @import { Turn } from './turns.js' */
/** @import { Op, Txn, TxnResult } from './types.js' */
/**
 * @typedef {object} Plan
 * @property {readonly string[]} [keys] The keys that the function is known to read. They are read together beforehand,
 *   and even the first attempt takes their turns.
 * @property {OnceRecord} [record]
 * @property {(txn: Txn) => Promise<TxnResult>} [commit] Sends the commit, even if the function has written nothing.
 */
import { keyOf } from './encoding.js';
import { hasCode, TrivetError } from './errors.js';
import { conflictPause } from './fairness.js';
import { refuseOutsideWrites } from './outside-writes.js';
import { isKey, ReadTurn } from './read-turn.js';
import { now, pause } from './time.js';
import { TxLimit } from './tx-limit.js';
import { notAwaited } from './tx-read.js';
import { keyExists } from './tx-replay.js';
import { TxState } from './tx-state.js';

/**
 * Calls the function until an attempt has no conflict or too little time is left, and returns its result.
 * @type {<R>(api: Api, body: (state: TxState) => R | Promise<R>, options: ApiOptions & Plan) => Promise<R>}
 */
export async function transact(api, body, options) {
  const { keys = [], timeout = api.transport.config.timeout, signal } = options;
  const limit = new TxLimit(timeout, signal);
  const { deadline } = limit;
  const readTurn = new ReadTurn(api.turns, keys.length > 0, deadline, signal);
  let turnKeys = keys;
  let turn = await api.turns.take(turnKeys, 0, deadline, signal);
  let state;
  try {
    for (;;) {
      state = new TxState(api, readTurn, limit);
      const began = now() - readTurn.waited;
      let outcome;
      try {
        outcome = await attempt(state, turn, body, options);
      } finally {
        state.scope.length = 0;
      }
      const round = now() - readTurn.waited - began;
      if (outcome?.revision) {
        for (const [key, read] of state.replaced()) {
          api.turns.yields.committed(key, read, outcome.revision, round, limit.conflicts > 0);
        }
      }
      if (outcome) return outcome.result;
      if (state.lateWrite) throw state.lateWrite;
      const conflicts = ++limit.conflicts;
      const changed = await changedReads(state, [...turnKeys, readTurn.name], options.record?.key);
      const others = changed.filter((name) => !turnKeys.includes(name));
      readTurn.conflicted(others);
      const otherKey = readTurn.holdsKeys ? others.find(isKey) : undefined;
      if (otherKey) turnKeys = [...keys, otherKey];
      // Without a margin, the last commit could time out in flight, which would leave its outcome unknown.
      const spare = deadline - now() - round - Math.min(round, timeout / 10);
      if (spare <= 0) throw limit.conflicted();
      await pause(Math.random() * Math.min(conflictPause(round, conflicts), spare), signal);
      if (otherKey || !turn.granted()) {
        readTurn.end(true); // the turns of the keys come first, or two transactions could wait for each other
        turn.end();
        turn = await api.turns.take(turnKeys, conflicts, deadline, signal);
      }
    }
  } finally {
    readTurn.end(turn.writes && Boolean(readTurn.name && state?.writesTo(readTurn.name)));
    turn.end();
  }
}

/**
 * Calls the function once. It returns undefined after a conflict, and the revision if it has committed.
 * @type {<R>(state: TxState, turn: Turn, body: (state: TxState) => R | Promise<R>, options: ApiOptions & Plan) => Promise<{result: R, revision?: number} | undefined>}
 */
async function attempt(state, turn, body, { keys = [], record, guard, commit }) {
  turn.writes = false;
  await state.load(record?.key ? [...keys, record.key] : keys);
  const stored = record?.key && state.stored(record.key);
  if (stored) return { result: /** @type {never} */ (record.replay(stored)) };
  let result;
  try {
    result = await state.run(() => turn.run(() => body(state)));
  } catch (error) {
    // The reads may come from different revisions, and so show a state that never existed.
    if (state.cutShort || (await consistent(state, { cause: error }))) throw error;
    return undefined;
  }
  const then = state.operations();
  turn.writes = !then.every(isRequire);
  if (record) {
    const { value64, result: decoded } = record.encode(result);
    if (record.key) then.push({ op: 'put', key: record.key, value64, ttl: record.ttl, ttl_pauses: true });
    result = /** @type {never} */ (decoded);
  }
  if (then.length === 0 && guard === undefined && !commit) return (await consistent(state)) ? { result } : undefined;
  if (state.returnedEarly) throw notAwaited();
  const repeatable = guard === undefined && then.every(isRequire);
  commit ??= (body) => state.api.operate('POST', '/v1/txn', { op: 'txn', body, guard, repeatable, ...state.limits() });
  refuseOutsideWrites(state.api, then); // this transaction may be part of another one's function
  try {
    const { succeeded, revision } = await commit({ if: comparisons(state), then });
    return succeeded ? { result, revision } : undefined;
  } catch (error) {
    if (!record?.key || !hasCode(error, 'guard_failed')) throw withSubject(error, then);
    // A duplicate may have committed since the read, so the failure of this attempt is not yet the request's.
    const [duplicate] = await state.fetch([record.key]);
    if (!duplicate?.raw) throw error;
    return { result: /** @type {never} */ (record.replay(duplicate.raw)) };
  }
}

/**
 * Makes the error of a commit name the key or the queue of a write, instead of its position in a list that the caller
 * has not written. The failure of an insert gets a code of its own, because `precondition_failed` means a conflict.
 * @type {(error: unknown, writes: object[]) => unknown}
 */
export function withSubject(error, writes) {
  if (!(error instanceof TrivetError)) return error;
  const { operation = '' } = error.problem;
  const [, position] = /^then\[(\d+)\]/.exec(operation) ?? [];
  const write = /** @type {{key?: string, key64?: string, queue?: string, if_none_match?: boolean}} */ (
    writes[Number(position)] ?? {}
  );
  const [{ key }, queue] = [keyOf(write), write.queue];
  if (write.if_none_match && error.code === 'precondition_failed') return keyExists(key, error.problem);
  if (!key && !queue) return error;
  let { detail = error.problem.title ?? '' } = error.problem;
  detail = detail.replace(/^(?:(?:then|else)\[\d+\][:.] ?)+/, '');
  detail = `${key ? 'key' : 'queue'} ${JSON.stringify(key || queue)}: ${detail}`;
  return new TrivetError({ ...error.problem, detail });
}

/** @param {Op} op */
const isRequire = (op) => op?.op === 'require';

/** @param {TxState} state */
const comparisons = (state) => state.reads().map(([, comparison]) => comparison);

/** @type {(state: TxState, body: Txn) => Promise<TxnResult>} */
const evaluate = async (state, body) =>
  state.api.operate('POST', '/v1/txn', { op: 'txn', body, repeatable: true, ...state.limits() });

/**
 * Reports whether the reads show one state. If the cluster cannot tell, its error gets the function's as its cause.
 * @type {(state: TxState, failure?: ErrorOptions) => Promise<boolean>}
 */
async function consistent(state, failure) {
  try {
    return state.responses < 2 || (await evaluate(state, { if: comparisons(state) })).succeeded;
  } catch (error) {
    throw failure && error instanceof TrivetError ? new TrivetError(error.problem, failure) : error;
  }
}

/**
 * Returns the keys, queries and listings that have caused a conflict, in order, or none if it cannot tell or all are
 * among the known names. Taking turns at everything that was read would line up transactions that only share a setting.
 * @type {(state: TxState, known: (string | undefined)[], record?: string) => Promise<string[]>}
 */
async function changedReads(state, known, record) {
  const reads = state.reads().filter(([name]) => name !== record);
  const names = new Set(reads.map(([name]) => name));
  if (names.isSubsetOf(new Set(known))) return [];
  if (names.size === 1) return [...names];
  const then = reads.map(([, comparison]) => /** @type {const} */ ({ op: 'txn', if: [comparison] }));
  const { results } = await evaluate(state, /** @type {never} */ ({ then })).catch(() => ({ results: [] }));
  return reads.flatMap(([name], i) => (results[i]?.succeeded === false ? [name] : [])).sort();
}
