/** @import { OnCheck } from './pages.js' */
/** @import { TxState } from './tx-state.js' */
/** @import * as t from './types.js' */
import { checkTypes } from './arguments.js';
import { requireValues } from './conditions.js';
import { milliseconds } from './duration.js';
import { refuseUnknown } from './options.js';
import { list, matches, queryPage } from './pages.js';
import { firstOf } from './time.js';
import {
  addOperation,
  addOptions,
  cancelOperation,
  copyPatch,
  enqueueFields,
  enqueueOptions,
  putFields,
  putOptions,
} from './writes.js';

/** @param {unknown} options */
function refuseBound(options) {
  if (Object(options).maxStaleness) throw new TypeError('the reads of a transaction take no maxStaleness');
}

/** Returns the `tx` that the function of a transaction gets. @type {(state: TxState) => t.Tx} */
export function txOf(state) {
  const { api } = state;

  /** Buffers the operation that `build` returns. @type {(options: object, known: string[], build: () => t.Op) => void} */
  const write = (options, known, build) =>
    state.guarded(() => {
      refuseUnknown('the options', options, ...known);
      requireValues(options);
      checkTypes(options);
      state.write(build());
    });

  /** @type {(key: string, value: unknown, options: t.TxPutOptions) => t.Op & {op: 'put'}} */
  const putOperation = (key, value, options) => ({
    op: 'put',
    key,
    value64: state.encode(value, key),
    ...putFields(options),
  });

  /** Adds the limits of the transaction to those of a read. @type {<O extends t.CallOptions>(options: O) => O} */
  const limited = (options) => {
    refuseBound(options);
    const { timeout, signal } = state.limits();
    return {
      ...options,
      timeout: Math.min(timeout, milliseconds('timeout', options.timeout) ?? Infinity),
      signal: options.signal ? firstOf(signal, options.signal) : signal,
    };
  };

  /** @type {<T>(index: string, query: t.PageQuery, onCheck: OnCheck) => Promise<t.Page<T>>} */
  async function checkedPage(index, query, onCheck) {
    /** @type {t.Page<never>} */
    const page = await queryPage(api, index, limited(query), onCheck);
    for (const { key } of page.items) state.saw(key);
    return page;
  }

  /** @type {<T>(kind: 'list' | 'query', subject: string, query: t.Query, begin: (onCheck: OnCheck) => AsyncGenerator<T, void, undefined>) => AsyncGenerator<T, void, undefined>} */
  function iterate(kind, subject, query, begin) {
    state.unstarted++;
    return (async function* () {
      state.unstarted--;
      const items = await state.reading(async () => begin(await state.beginPages(kind, subject, query)));
      // Tracking each item's promise would make a listing several times slower.
      let next = await state.reading(() => items.next());
      for (; !next.done; next = await state.read(() => items.next())) yield next.value;
    })();
  }

  /** @type {t.Tx & {[Symbol.toPrimitive]: () => never}} */
  const tx = {
    ops: state.ops,
    get: (key, options = undefined) =>
      state.reading(async () => {
        refuseBound(options);
        return /** @type {never} */ ((await state.getMany([key]))[0]);
      }),
    getMany: (keys, options = undefined) =>
      state.reading(() => {
        refuseBound(options);
        if (!Array.isArray(keys)) throw new TypeError('the keys must be an array');
        return state.getMany([...keys]);
      }),
    list: (prefix, options = {}) =>
      iterate('list', prefix, options, (onCheck) => list(api, prefix, options, onCheck, limited)),
    queryPage: (index, query = {}) =>
      state.reading(async () => checkedPage(index, query, await state.beginPages('query', index, query))),
    query: (index, query = {}) =>
      iterate('query', index, query, (onCheck) => matches((page) => checkedPage(index, page, onCheck), query)),
    put: (key, value, options = {}) => write(options, putOptions, () => putOperation(key, value, options)),
    insert: (key, value, options = {}) =>
      write(options, putOptions, () => ({ ...putOperation(key, value, options), if_none_match: true })),
    require: (key, options = {}) => write(options, [], () => ({ op: 'require', key })),
    patch: (key, patch, options = {}) => write(options, [], () => ({ op: 'patch', key, json: copyPatch(patch) })),
    delete: (key, options = {}) => write(options, [], () => ({ op: 'delete', key })),
    add: (key, ...given) => {
      const [delta, options = {}] = given.length > 0 ? given : [1];
      write(options, addOptions, () => addOperation(key, /** @type {t.Integer} */ (delta), options));
    },
    enqueue: (queue, value, options = {}) =>
      write(options, enqueueOptions, () => ({
        op: 'enqueue',
        queue,
        value64: state.encode(value),
        ...enqueueFields(options),
      })),
    cancelJob: (queue, job) => write({}, [], () => cancelOperation(queue, job)),
    // A function of an update such as (n, step = 1) => n + step would otherwise store a string.
    [Symbol.toPrimitive]() {
      throw new TypeError("the second argument of an update's function is its tx, which is not a value");
    },
  };
  return Object.freeze(tx);
}
