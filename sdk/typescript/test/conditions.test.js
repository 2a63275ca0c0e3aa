// A condition, bound, guard or filter that is named without a value is refused, and so is an unknown option.
// Every option of the client and every field of the API's operations must be classified here.
// These tests need the same member as client.test.js.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { after, before, test } from 'node:test';
import { Config, environment } from '../src/config.js';
import { Trivet } from '../src/index.js';
import { Transport } from '../src/transport.js';

const trivet = new Trivet({ timeout: 60_000 });
const key = randomUUID();
before(() => trivet.put(key, 1));
after(() => trivet.close());

const absent = [undefined, null];
const absentOrEmpty = [...absent, ''];

/** @type {(values: unknown[], names: string) => Record<string, unknown[]>} */
const refuse = (values, names) => Object.fromEntries(names.split(' ').map((name) => [name, values]));

const refused = {
  ...refuse(absentOrEmpty, 'if ifRevision if_match if_none_match min max unique unchanged once'),
  ...refuse([...absentOrEmpty, []], 'guard'),
  // An empty filter of a read asks for everything, and an empty list of comparisons is computed, not missing.
  ...refuse(absent, 'prefix prefix64 equal in where'),
};
const refusedIn = {
  delete: refuse(absentOrEmpty, 'key key64 prefix prefix64 start start64 end end64'),
  // An empty value is an operand, and an empty field means the whole value. A JSON null is an operand too.
  comparison: { ...refuse(absent, 'key key64 target op number field value value64'), json: [undefined] },
};

/** The names that may lack a value, by reason. */
const exceptions = {
  "A read's missing cursor or bound means none": `after start start64 startAfter end end64 endAt limit offset revision
    min_mod_revision max_mod_revision min_create_revision max_create_revision`,
  'It shapes the result': 'reverse count keys_only count_only sort order prev',
  'A missing flag is off, which is the narrower choice': 'all dead refund repeatable evictable replace check',
  "The service's caller may send no key, and the client's own retries are still applied once": 'idempotencyKey seq',
  'It says how to store a write, not whether to apply it': `ttl ttlIfNew ttlPauses ttl_pauses expiresAt expires_at keepTtl keep_value keep_lease lease delay runAt
    ttl_ends_at run_at group error owner`,
  'It has a safe default': `timeout signal wait strict onError concurrency maxAttempts visibility jobTimeout grace
    backoff maxBackoff maxStaleness ordered max_attempts skip_suspects`,
  'It is required, so the client or the member refuses the request without it':
    'op key key64 value value64 json delta field fields queue index id receipt',
  'Without it, the request does less': 'then else add',
  'Its own fields are checked': 'query headers body',
};
const excepted = Object.values(exceptions).flatMap((names) => names.split(/\s+/));

/** Returns the values that must be refused. @type {(name: string, kind?: string) => unknown[]} */
function missingValues(name, kind) {
  const values = refusedIn[kind]?.[name] ?? refused[name];
  assert.ok(values || excepted.includes(name), `${name} must be classified as refused, or as an exception`);
  return values ?? [];
}

/** @type {(call: () => Promise<unknown>, name: string, what: unknown) => Promise<void>} */
async function assertRefused(call, name, what) {
  const refusal = { name: 'TypeError', message: new RegExp(`^${name} is .*omit it`, 'i') };
  await assert.rejects(call, refusal, `${name} of ${JSON.stringify(what)}`);
}

async function assertUnchanged() {
  const items = [];
  for await (const item of trivet.list(key)) items.push([item.key, item.value, item.version]);
  assert.deepEqual(items, [[key, 1, 1]]);
  assert.deepEqual((await trivet.list(`queues/${key}/`).next()).value, undefined);
}

const write = { op: 'put', key, json: 2 };
const index = { prefix: key, fields: [{ field: '', type: 'decimal' }] };
const stopped = { signal: AbortSignal.abort() };

/** Each way in which a method takes named fields. @type {Record<string, ((fields: object) => Promise<unknown>)[]>} */
const calls = {
  get: [(o) => trivet.get(key, o)],
  getMany: [(o) => trivet.getMany([key], o)],
  getBytes: [(o) => trivet.getBytes(key, o)],
  put: [(o) => trivet.put(key, 2, o)],
  update: [(o) => trivet.update(key, () => 2, o)],
  updateMany: [(o) => trivet.updateMany([key], () => [2], o)],
  updateOnce: [(o) => trivet.updateOnce({ prefix: key, key }, [key], () => ({ values: [2] }), o)],
  transaction: [(o) => trivet.transaction((tx) => tx.put(key, 2), o)],
  cancelJob: [(o) => trivet.cancelJob(key, { unique: 'a' }, o)],
  patch: [(o) => trivet.patch(key, {}, o)],
  delete: [(o) => trivet.delete(key, o)],
  patchAll: [(o) => trivet.patchAll(key, { a: 1 }, o)],
  deleteAll: [(o) => trivet.deleteAll(key, o)],
  add: [(o) => trivet.add(key, 1, o)],
  touch: [(o) => trivet.touch(key, o)],
  txn: [(o) => trivet.txn({ then: [write] }, o), (o) => trivet.txn({ then: [write], ...o })],
  list: [(o) => trivet.list(key, o).next()],
  count: [(o) => trivet.count(key, o)],
  createIndex: [(o) => trivet.createIndex(key, index, o), (o) => trivet.createIndex(key, { ...index, ...o })],
  queryPage: [(o) => trivet.queryPage(key, o)],
  query: [(o) => trivet.query(key, o).next()],
  // It needs exactly one of key and prefix.
  watch: [async (o) => trivet.watch({ ...stopped, ...o }).next()],
  lock: [(o) => trivet.lock(key, o)],
  withLock: [(o) => trivet.withLock(key, () => {}, o)],
  enqueue: [(o) => trivet.enqueue(key, 1, o)],
  work: [(o) => trivet.work(key, () => {}, { ...stopped, ...o })],
  every: [(o) => trivet.every(key, 1000, { ...stopped, ...o })],
  request: [(o) => trivet.request('PUT', `/v1/kv/${key}`, { body: 2, ...o })],
  constructor: [],
  close: [],
};

test('every call refuses unknown options, and conditions without a value, before it sends anything', async (t) => {
  const sent = t.mock.method(Transport.prototype, 'send').mock;
  assert.deepEqual(Object.keys(calls).sort(), Object.getOwnPropertyNames(Trivet.prototype).sort());
  for (const [method, forms] of Object.entries(calls)) {
    for (const call of forms) {
      const error = await call({ misspelled: 1 }).catch((error) => error);
      const [, names] =
        /^TypeError: unknown field misspelled .*: the fields are (.*)/.exec(error) ?? assert.fail(method);
      for (const name of names.split(', ')) {
        for (const value of missingValues(name)) {
          if (method === 'watch') await assert.rejects(call({ [name]: value }), /either a key or a prefix/);
          else await assertRefused(() => call({ [name]: value }), name, method);
        }
      }
    }
  }
  for (const value of absent) {
    await assert.rejects(trivet.list(value).next(), /the prefix is/);
    await assert.rejects(trivet.count(value), /the prefix is/);
    await assert.rejects(trivet.updateOnce({ prefix: value }, [key], assert.fail), /needs a prefix/);
  }
  await assert.rejects(trivet.add(key, null), /the delta is null/);
  await assert.rejects(trivet.put(key, 2, { guard: false }), /a guard must be/);
  assert.throws(() => new Trivet({ endpoint: 'a' }), /unknown field endpoint /);
  assert.equal(sent.callCount(), 0);
  await assertUnchanged();
});

test('a misspelled field in the result of updateOnce fails the update', async () => {
  const change = () => ({ values: [2], op: [{ op: 'enqueue', queue: key, json: 1 }] });
  await assert.rejects(trivet.updateOnce({ prefix: key, key }, [key], change), /unknown field op /);
  await assertUnchanged();
});

test('every route for operations refuses their conditions without a value', async () => {
  const api = JSON.parse(readFileSync(new URL('../../../httpapi/openapi.json', import.meta.url), 'utf8'));
  const { Compare, Condition, Increment, TxnOp, BatchOp } = api.components.schemas;
  /** @type {[string, object][]} */
  const cases = [];
  const add = (schema, kind, operation) => {
    for (const name of Object.keys(schema.properties))
      for (const value of missingValues(name, kind)) cases.push([name, operation({ [name]: value })]);
  };
  for (const { $ref } of [...TxnOp.oneOf, ...BatchOp.oneOf]) {
    const schema = api.components.schemas[$ref.split('/').pop()];
    const op = schema.properties.op.const ?? schema.properties.op.enum[0];
    add(schema, op, (fields) => ({ op, ...(op === 'delete' ? { start: key, end: `${key}0` } : { key }), ...fields }));
  }
  const comparison = { key, target: 'version', op: '>', number: 0 };
  add(Compare, 'comparison', (fields) => ({ op: 'txn', if: [{ ...comparison, ...fields }], then: [write] }));
  const condition = { field: '', op: '==', json: 1 };
  add(Condition, 'comparison', (fields) => ({
    op: 'txn',
    if: [{ key, where: [{ ...condition, ...fields }] }],
    then: [write],
  }));
  add(Increment, undefined, (fields) => ({ op: 'patch', key, add: [{ field: '', delta: 1, ...fields }] }));
  assert.ok(cases.some(([name, { op }]) => op === 'delete' && name === 'end'));

  const routes = [
    (op) => trivet.txn({ then: [write, op] }),
    (op) => trivet.txn({ then: [write], else: [{ op: 'txn', then: [op] }] }),
    (op) => trivet.updateOnce({ prefix: key, key }, [], () => ({ values: [], ops: [write, op] })),
    (op) => trivet.request('POST', '/v1/txn', { body: { then: [write, op] } }),
    (op) => trivet.request('POST', '/v1/batch', { body: { ops: [write, op] } }),
  ];
  const queue = randomUUID();
  const stop = new AbortController();
  let checked;
  const check = async (job) => {
    for (const route of [...routes, (op) => job.done([write, op])])
      for (const [name, op] of cases) await assertRefused(() => route(op), name, op);
  };
  await trivet.enqueue(queue, 1);
  await trivet.work(queue, (job) => (checked = check(job).finally(() => stop.abort())), {
    signal: stop.signal,
    onError() {},
  });
  await checked;
  await assertUnchanged();
});

test('a near miss of a variable is refused only if the client would use the default endpoints', () => {
  const configure = (env, options) => new Config({ ...options, [environment]: env });
  const url = 'http://127.0.0.1:1';
  for (const name of 'TRIVET_ENDPOINT TRIVET_ENDPIONTS TRIVET_ENDPOINTSS trivet-endpoints \ufeffTRIVET_ENDPOINTS'.split(
    ' ',
  )) {
    assert.throws(() => configure({ [name]: url }), /did you mean TRIVET_ENDPOINTS/);
    configure({ [name]: '' });
    configure({ [name]: url, TRIVET_ENDPOINTS: url });
    configure({ [name]: url }, { endpoints: url });
  }
  assert.throws(() => configure({ TRIVET_CERT: 'a' }), /did you mean TRIVET_CERTS/);
  configure({ TRIVET_CERT: 'a', TRIVET_TOKENFILE: 'a' }, { endpoints: url });
  configure({ TRIVET_CERT: 'a', TRIVET_TOKENFILE: 'a', TRIVET_ENDPOINTS: url });
  // Kubernetes sets most of these for services named trivet, trivet-ca and trivet-client.
  for (const name of 'PORT SERVICE_HOST PORT_7071_TCP CA_PORT CLIENT_PORT TOKENS CLIENT_CA ID'.split(' '))
    configure({ [`TRIVET_${name}`]: url });
});

test('a record may have a short TTL', async () => {
  const once = { prefix: key, key, ttl: 3600 };
  assert.equal(await trivet.updateOnce(once, [key], (values) => ({ values, result: 7 })), 7);
});
