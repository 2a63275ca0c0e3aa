// Refuses a write that the function of a transaction makes through the client to what it has read through its `tx`. The
// transaction would conflict with that write, and repeat it in every attempt.
/** @import { Api } from './api.js' */
/** @import { TxState } from './tx-state.js' */
import { AsyncLocalStorage } from 'node:async_hooks';
import { changedBy } from './key-ranges.js';

/**
 * The attempts whose functions enclose the running code. A socket or a timer inherits this list and may keep it for
 * long, so it is emptied when the attempt ends.
 * @type {AsyncLocalStorage<TxState[]>}
 */
const running = new AsyncLocalStorage();

/** Calls the function of an attempt. @type {<R>(state: TxState, body: () => R) => Promise<Awaited<R>>} */
export async function runWithin(state, body) {
  state.scope = [...(running.getStore() ?? []), state];
  return await running.run(state.scope, body);
}

/** Checks operations that a client is about to send. @type {(api: Api, ops: unknown[]) => void} */
export function refuseOutsideWrites(api, ops) {
  // Another client may belong to another cluster.
  for (const state of running.getStore() ?? []) if (state.api === api) state.refuseOutside(ops.flatMap(changedBy));
}
