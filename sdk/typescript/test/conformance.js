// Makes the calls of jepsen-lite/conformance, whose README describes the protocol, with this client.
import { AsyncLocalStorage } from 'node:async_hooks';
import { createInterface } from 'node:readline';
import { parse, stringify } from '../src/encoding.js';
import { PermanentError, Trivet, TrivetError } from '../src/index.js';

const handles = [];
const runs = [undefined];
const cancelers = new Map();
/** Runs code in the async context of a tx's function. */
const contexts = new Map();
const withFailingHooks = new WeakSet();
const durations = new Set([
  'ttl',
  'ttl_if_new',
  'delay',
  'timeout',
  'wait',
  'visibility',
  'job_timeout',
  'grace',
  'backoff',
  'max_staleness',
]);

const send = (message) => console.log(stringify(message));
const handle = (object, fields) => ({ '!handle': handles.push(object) - 1, ...fields });
const camelCase = (name) => name.replace(/_(.)/g, (_, letter) => letter.toUpperCase());
const snakeCase = (name) => name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
const mapFields = (object, change) => Object.fromEntries(Object.entries(object).map(([k, v]) => change(k, v)));

const tags = {
  '!handle': (index) => handles[index],
  '!bytes': (hex) => Buffer.from(hex, 'hex'),
  '!number': Number,
  '!time': (text) => new Date(text),
  '!undefined': () => undefined,
};

function decode(value) {
  if (typeof value !== 'object' || value === null) return value;
  if (Array.isArray(value)) return value.map(decode);
  const tag = Object.keys(value).find((name) => name in tags && name.startsWith('!'));
  return tag ? tags[tag](value[tag]) : mapFields(value, (name, field) => [name, decode(field)]);
}

/** Gives a result the names and units of the rules. */
function encode(value) {
  if (value instanceof Uint8Array) return { '!bytes': Buffer.from(value).toString('hex') };
  if (typeof value !== 'object' || value === null) return value;
  if (Array.isArray(value)) return value.map(encode);
  return mapFields(value, (name, field) => [snakeCase(name), name === 'remaining' ? field / 1000 : encode(field)]);
}

const optionsOf = (options) =>
  mapFields(options, (name, value) => [
    camelCase(name),
    durations.has(name) && typeof value === 'number' ? value * 1000 : value,
  ]);

/** A rule's function returns null where an update's function returns no value. */
const valuesOf = (values) => (Array.isArray(values) ? values.map((value) => value ?? undefined) : values);

/** Converts the result of a rule's function for each kind of update. */
const updates = {
  update: (value) => value ?? undefined,
  update_many: valuesOf,
  update_once: (outcome) => (outcome?.values ? { ...outcome, values: valuesOf(outcome.values) } : outcome),
};

/** Returns the named options, and the others. */
const split = (options, ...names) =>
  [true, false].map((named) =>
    Object.fromEntries(Object.entries(options).filter(([k]) => names.includes(k) === named)),
  );

function failingHook() {
  throw new Error('a hook fails on purpose');
}

function open(_, [endpoints], { failingHooks, ...options }) {
  const client = new Trivet(
    endpoints,
    failingHooks ? { ...options, onCall: failingHook, traceparent: failingHook } : options,
  );
  if (failingHooks) withFailingHooks.add(client);
  return handle(client);
}

const errorHook = (client) => ({ onError: withFailingHooks.has(client) ? failingHook : () => {} });

/** The calls that are not simply a method with its options last. */
const calls = {
  open,
  ops: (tx, [ops]) => void tx.ops.push(...ops),
  txn: (client, _, options) => client.txn(...split(options, 'if', 'then', 'else')),
  create_index: (client, [name], options) =>
    client.createIndex(name, ...split(options, 'prefix', 'fields', 'unique', 'strict')),
  update_once: (client, [once, ...args], options) => client.updateOnce(optionsOf(once), ...args, options),
  enqueue: async (on, args, options) => (await on.enqueue(...args, options))?.id,
  list: (on, args, options) => Array.fromAsync(on.list(...args, options)),
  query: (on, args, options) => Array.fromAsync(on.query(...args, options)),
  watch: (client, _, options) => handle(client.watch({ ...errorHook(client), ...options })),
  next: async (watch) => (await watch.next()).value,
  async lock(client, [name], options) {
    const lock = await client.lock(name, options);
    return handle(lock, { token: lock.token });
  },
  lost: (lock) => lock.signal.aborted,
  canceled: (job) => job.signal.aborted,
  work: (client, args, options) => client.work(...args, { ...errorHook(client), ...options }),
};

/** Has the runner execute the function of a call. */
async function run(id, argument, fields) {
  const { promise, resolve } = Promise.withResolvers();
  contexts.set(argument, AsyncLocalStorage.snapshot());
  send({ id, run: runs.push(resolve) - 1, argument: handle(argument, encode(fields)) });
  const { result, error } = await promise;
  if (!error) return decode(result);
  const type = error.message === 'permanent' ? PermanentError : Error;
  throw Object.assign(new type(error.message), { name: 'thrown' });
}

async function call({ id, method, ...request }) {
  if (request.options?.within) {
    const { within, ...options } = request.options;
    return contexts.get(decode(within))(call, { id, method, ...request, options });
  }
  const [on, args] = decode([request.on, request.args]);
  const options = optionsOf(decode(request.options ?? {}));
  if (options.once) options.once = optionsOf(options.once);
  if (request.cancelable) options.signal = cancelers.set(id, new AbortController()).get(id).signal;
  if (request.function && method === 'work')
    args.push((job) => run(id, job, { id: job.id, value: job.value, attempt: job.attempt }));
  else if (method in updates) args.push((old, tx) => run(id, tx, { old }).then(updates[method]));
  else if (request.function) args.push((tx) => run(id, tx, {}));
  if (method in calls) return calls[method](on, args, options);
  return on[camelCase(method)](...args, ...(Object.keys(options).length > 0 ? [options] : []));
}

const describe = (error) =>
  error instanceof TrivetError
    ? { code: error.code, outcome: error.outcome, message: error.message, problem: error.problem }
    : { code: error.name, outcome: 'not_applied', message: error.message };

createInterface(process.stdin)
  .on('close', () => process.exit())
  .on('line', (line) => {
    const request = parse(line);
    if (request.resume) runs[request.resume](request);
    else if (request.cancel) cancelers.get(request.cancel).abort();
    else
      call(request).then(
        (result) => send({ id: request.id, result: encode(result) }),
        (error) => send({ id: request.id, error: describe(error) }),
      );
  });
