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
import { hasCode, TrivetError } from './errors.js';
import { isKey, ReadTurn } from './read-turn.js';
import { now, pause } from './time.js';
import { TxState } from './tx-state.js';

const longestPause = 1000;

/**
 * Calls the function until an attempt has no conflict or too little time is left, and returns its result.
 * @type {<R>(api: Api, body: (state: TxState) => R | Promise<R>, options: ApiOptions & Plan) => Promise<R>}
 */
export async function transact(api, body, options) {
  const { keys = [], timeout = api.transport.config.timeout, signal } = options;
  const deadline = now() + timeout;
  const readTurn = new ReadTurn(api.turns, keys.length > 0, deadline, signal);
  let turnKeys = keys;
  let turn = await api.turns.take(turnKeys, 0, deadline, signal);
  let state;
  try {
    for (let conflicts = 1; ; conflicts++) {
      state = new TxState(api, readTurn, deadline, signal);
      const began = now() - readTurn.waited;
      const outcome = await attempt(state, turn, body, options);
      if (outcome) return outcome.result;
      const round = now() - readTurn.waited - began;
      const changed = await changedReads(state, [...turnKeys, readTurn.name], options.record?.key);
      const others = changed.filter((name) => !turnKeys.includes(name));
      readTurn.conflicted(others);
      const otherKey = readTurn.holdsKeys ? others.find(isKey) : undefined;
      if (otherKey) turnKeys = [...keys, otherKey];
      // Without a margin, the last commit could time out in flight, which would leave its outcome unknown.
      const spare = deadline - now() - round - Math.min(round, timeout / 10);
      if (spare <= 0) {
        const detail = 'other writes changed what the transaction had read until its timeout';
        throw new TrivetError({ code: 'precondition_failed', detail });
      }
      // The first pauses are short, because other transactions may be waiting for this one's turn.
      await pause(Math.random() * Math.min(round * Math.min(2 ** conflicts / 8, 64), longestPause, spare), signal);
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
 * Calls the function once. It returns undefined after a conflict.
 * @type {<R>(state: TxState, turn: Turn, body: (state: TxState) => R | Promise<R>, options: ApiOptions & Plan) => Promise<{result: R} | undefined>}
 */
async function attempt(state, turn, body, { keys = [], record, guard, commit }) {
  turn.writes = false;
  await state.load(record?.key ? [...keys, record.key] : keys);
  const stored = record?.key && state.stored(record.key);
  if (stored) return { result: /** @type {never} */ (record.replay(stored)) };
  let result;
  try {
    try {
      result = await turn.run(() => body(state));
    } finally {
      await state.close();
    }
    if (state.refused) throw state.refused;
  } catch (error) {
    // The reads may come from different revisions, and so show a state that never existed.
    if (state.readFailed || (await consistent(state, { cause: error }))) throw error;
    return undefined;
  }
  const then = state.operations();
  turn.writes = then.length > 0;
  if (record) {
    const { value64, result: decoded } = record.encode(result);
    if (record.key) then.push({ op: 'put', key: record.key, value64, ttl: record.ttl, ttl_pauses: true });
    result = /** @type {never} */ (decoded);
  }
  if (then.length === 0 && guard === undefined && !commit) return (await consistent(state)) ? { result } : undefined;
  commit ??= (body) => state.api.operate('POST', '/v1/txn', { op: 'txn', body, guard, ...state.limits() });
  try {
    return (await commit({ if: comparisons(state), then })).succeeded ? { result } : undefined;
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
 * has not written.
 * @type {(error: unknown, writes: Op[]) => unknown}
 */
export function withSubject(error, writes) {
  if (!(error instanceof TrivetError)) return error;
  const [, position, rest] = /^then\[(\d+)\](?:: |\.)(.*)/s.exec(error.problem.detail ?? '') ?? [];
  const { key, queue } = /** @type {{key?: string, queue?: string}} */ (writes[Number(position)] ?? {});
  if (!key && !queue) return error;
  const detail = `${key ? 'key' : 'queue'} ${JSON.stringify(key || queue)}: ${rest}`;
  return new TrivetError({ ...error.problem, detail });
}

/** @param {TxState} state */
const comparisons = (state) => state.reads().map(([, comparison]) => comparison);

/** @type {(state: TxState, body: Txn) => Promise<TxnResult>} */
const evaluate = (state, body) =>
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
