// Null means absent in every option, except those that conditions.test.js lists as refused.
// These tests need the same member as client.test.js.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { after, test } from 'node:test';
import { Config } from '../src/config.js';
import { Trivet, TrivetError } from '../src/index.js';
import { Transport } from '../src/transport.js';
import { Worker } from '../src/worker.js';

const trivet = new Trivet({ timeout: 60_000 });
after(() => trivet.close());

const read = ['timeout', 'signal'];
const query = [...read, 'start', 'startAfter', 'end', 'endAt', 'reverse', 'limit', 'after'];
/** @type {[string[], (client: Trivet, options: object) => Promise<unknown>][]} */
const calls = [
  [read, (c, o) => c.get('k', o)],
  [read, (c, o) => c.getMany(['k'], o)],
  [read, (c, o) => c.getBytes('k', o)],
  [[...read, 'ttl', 'ttlPauses', 'expiresAt', 'keepTtl'], (c, o) => c.put('k', 1, o)],
  [[...read, 'ttlIfNew'], (c, o) => c.update('k', () => 1, o)],
  [[...read, 'ttlIfNew'], (c, o) => c.updateMany(['k'], () => [1], o)],
  [[...read, 'ttlIfNew'], (c, o) => c.updateOnce({ prefix: 'p' }, ['k'], () => ({ values: [1] }), o)],
  [['key', 'request', 'ttl'], (c, o) => c.updateOnce({ prefix: 'p', ...o }, ['k'], () => ({ values: [1] }))],
  [read, (c, o) => c.patch('k', {}, o)],
  [read, (c, o) => c.delete('k', o)],
  [[...read, 'ttl'], (c, o) => c.add('k', 1, o)],
  [[...read, 'ttl'], (c, o) => c.touch('k', o)],
  [read, (c, o) => c.txn({}, o)],
  [[...read, 'after', 'reverse', 'limit'], (c, o) => c.list('k', o).next()],
  [read, (c, o) => c.createIndex('i', { prefix: 'k', fields: [] }, o)],
  [query, (c, o) => c.query('i', o).next()],
  [[...query, 'offset', 'count'], (c, o) => c.queryPage('i', o)],
  [['prefix', 'after', 'signal', 'onError'], (c, o) => c.watch({ key: 'k', ...o }).next()],
  [['key'], (c, o) => c.watch({ prefix: 'k', ...o }).next()],
  [[...read, 'ttl', 'wait', 'owner'], (c, o) => c.lock('l', o)],
  [[...read, 'delay', 'runAt', 'group'], (c, o) => c.enqueue('q', 1, o)],
  [[...read, 'query', 'headers', 'wait', 'repeatable'], (c, o) => c.request('GET', '/v1/status', o)],
  [['after'], (c, o) => c.request('GET', '/v1/kv', { query: o })],
  [['idempotency-key'], (c, o) => c.request('PUT', '/v1/kv/k', { headers: o })],
];

test('a null option sends the same request as a missing one', async (t) => {
  t.mock.method(performance, 'now', () => 0);
  const sent = [];
  const end = new Error('recorded');
  t.mock.method(Transport.prototype, 'send', async ({ method, path, headers, body, deadline, wait, signal }) => {
    if (String(body).includes('continues')) throw end; // a failed lock call withdraws
    if (path.startsWith('/v1/sessions')) return { body: '{"session":1}' };
    sent.push([method, path, Object.keys(headers), String(body), deadline, wait, Boolean(signal)]);
    // Updates go on to create their keys.
    if (method === 'GET' && path.startsWith('/v1/kv/k?')) throw new TrivetError({ code: 'key_not_found' });
    if (String(body).includes('"op":"get"')) return { body: '{"results":[{"status":404}]}' };
    throw end;
  });
  const record = async (call, options) => {
    const client = new Trivet();
    await call(client, options).catch((error) => assert.equal(error, end));
    await client.close();
    return sent.splice(0);
  };
  for (const [names, call] of calls) {
    const expected = await record(call, {});
    assert.notEqual(expected.length, 0, String(call));
    for (const name of names) assert.deepEqual(await record(call, { [name]: null }), expected, `${name} of ${call}`);
  }
});

test('null settings of a client and a worker have their defaults', async (t) => {
  const tokens = t.mock.method(Config.prototype, 'token').mock;
  const runs = t.mock.method(Worker.prototype, 'run', async () => {}).mock;
  for (const name of [
    'endpoints',
    'certs',
    'ca',
    'token',
    'tokenFile',
    'clientCert',
    'clientKey',
    'timeout',
    'onCall',
    'traceparent',
  ]) {
    const client = new Trivet({ [name]: null });
    assert.equal(await client.get(randomUUID(), { timeout: 60_000 }), undefined, name);
    assert.equal(tokens.calls.at(-1).this.timeout, 10_000);
    await client.close();
  }
  const names = [
    'signal',
    'concurrency',
    'visibility',
    'jobTimeout',
    'grace',
    'backoff',
    'maxBackoff',
    'ordered',
    'onError',
  ];
  for (const options of [{}, Object.fromEntries(names.map((name) => [name, null]))])
    await trivet.work('q', () => {}, options);
  const [expected, actual] = runs.calls.map((call) => Object.entries(call.this.options).map(String));
  assert.deepEqual(actual, expected);
  await trivet.work('q', () => {}, { maxAttempts: null });
  assert.ok(!runs.calls.at(-1).this.options.maxAttempts, 'unlimited, as in the HTTP API');
});
