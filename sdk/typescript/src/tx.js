/** @import { Api } from './api.js' */
/** @import { Compare, Op, Tx } from './types.js' */
import { encodeTxn } from './encoding.js';
import { list, matches, queryPage } from './pages.js';

/**
 * Calls the function of an update with its `tx`, and returns its result with what it has added to the commit.
 * @type {<R>(api: Api, change: (tx: Tx) => R) => Promise<{returned: Awaited<R>, checks: Compare[], ops: Op[]}>}
 */
export async function withTx(api, change) {
  /** @type {Compare[]} */
  const checks = [];
  const onCheck = (/** @type {string} */ unchanged) => void checks.push({ unchanged });
  /** @type {Tx & {[Symbol.toPrimitive]: () => never}} */
  const tx = {
    ops: [],
    list: (prefix, options = {}) => list(api, prefix, options, onCheck),
    queryPage: (index, query = {}) => queryPage(api, index, query, onCheck),
    query: (index, query = {}) => matches((page) => queryPage(api, index, page, onCheck), query),
    // A function such as (n, step = 1) => n + step would otherwise store a string.
    [Symbol.toPrimitive]() {
      throw new TypeError("the second argument of an update's function is its tx, which is not a value");
    },
  };
  const returned = await change(Object.freeze(tx));
  // An operation that is added later would be lost, so adding it fails.
  return { returned, checks, ops: Object.freeze(tx.ops).map(encodeTxn) };
}
