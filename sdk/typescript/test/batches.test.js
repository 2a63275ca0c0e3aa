// Concurrent calls share requests, and each behaves as it would alone. These tests need trivet in the PATH.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { syncBuiltinESMExports } from 'node:module';
import { buffer } from 'node:stream/consumers';
import { after, test } from 'node:test';
import timers from 'node:timers';
import { setImmediate } from 'node:timers/promises';
import { Gate } from '../src/gate.js';
import { Trivet } from '../src/index.js';
import { startServer } from '../src/testing.js';

const timeout = 60_000;
const server = await startServer();
const direct = new Trivet({ endpoints: server.endpoint, timeout });
after(() => direct.close().then(server.stop));

/** Returns a generator of whole numbers below a bound. @param {number} seed */
const generator = (seed) => (bound) => (seed = (seed * 48_271) % 2_147_483_647) % bound;

/**
 * Returns a client behind a proxy. The function gets the document of each batch, and a function that forwards it or a
 * replacement. It returns the response, or nothing to drop the connection. `onOther` gets the other requests.
 */
async function proxied(t, onBatch, { onOther = (_, forward) => forward(), ...options } = {}) {
  const proxy = createServer(async (request, response) => {
    const { method, url } = request;
    const sent = await buffer(request);
    const forward = async (body = sent) => {
      const headers = Object.entries(request.headers).filter(([name]) => name !== 'content-length');
      const reply = await fetch(server.endpoint + url, { method, headers, body: body.length ? body : undefined });
      return { status: reply.status, headers: Object.fromEntries(reply.headers), body: await reply.text() };
    };
    const served = url.startsWith('/v1/batch') ? onBatch(JSON.parse(sent), forward) : onOther(request, forward);
    const reply = await served.catch(() => {});
    if (reply) response.writeHead(reply.status ?? 200, reply.headers).end(reply.body);
    else response.destroy();
  }).listen(0, '127.0.0.1');
  await once(proxy, 'listening');
  const client = new Trivet({ endpoints: `http://127.0.0.1:${proxy.address().port}`, timeout, ...options });
  t.after(() => client.close().then(() => proxy.close().closeAllConnections()));
  return client;
}

const deferral = { status: 429, problem: { status: 429, code: 'overloaded', retryable: true, outcome: 'not_applied' } };

/** Forwards a batch, but defers the operations that the predicate selects. */
async function defer({ ops, ...session }, forward, deferred) {
  const kept = ops.filter((op) => !deferred(op));
  const reply = await forward(JSON.stringify({ ...session, ops: kept }));
  if (reply.status !== 200) return reply;
  const { results } = JSON.parse(reply.body);
  return { body: JSON.stringify({ results: ops.map((op) => (kept.includes(op) ? results.shift() : deferral)) }) };
}

const lock = await direct.lock('held', { ttl: 600_000 });
const pick = (random, ...choices) => choices[random(choices.length)];
const value = (random) =>
  pick(random, null, {}, '', 'é"\n', [1.5], { n: 2 }, Buffer.of(255), Buffer.of(), 'x'.repeat(50_000));
const guard = (random) => pick(random, {}, {}, {}, { guard: lock }, { guard: { name: 'held', token: 2 ** 40 } });
const condition = (random, item) => pick(random, {}, {}, { ifRevision: item?.modRevision ?? 0 }, { ifRevision: 1 });

/** Each makes a call on a key of its own, whose item is given. */
const valid = [
  (c, key) => c.get(key),
  (c, key) => c.getMany([key, `${key}/missing`]),
  (c, key, r, item) =>
    c.put(key, value(r), { ...guard(r), ...condition(r, item), ...pick(r, {}, { ttl: 600_000 }, { evictable: true }) }),
  (c, key, r, item) => c.patch(key, pick(r, {}, { m: 1 }), { ...guard(r), ...condition(r, item) }),
  (c, key, r, item) => c.delete(key, { ...guard(r), ...condition(r, item) }),
  (c, key, r) =>
    c.add(key, pick(r, 1, -9), { ...guard(r), ...pick(r, {}, { min: 0 }, { idempotencyKey: randomUUID() }) }),
  (c, key, r) =>
    c.txn({ if: [{ key, target: 'version', op: '>', number: 0 }], then: [{ op: 'add', key, delta: 1 }] }, guard(r)),
  (c, key, r) => c.txn(pick(r, {}, { then: [{ op: 'get', key }] })),
  (c, key, r) => c.enqueue(key, value(r), guard(r)),
  (c, key) => c.update(key, (old) => [old ?? 0].flat().length),
  (c, key, r) => c.queryPage(pick(r, 'numbers', 'missing'), { equal: [pick(r, 1, 2)] }),
  (c, key) => c.add(key, 1, { signal: AbortSignal.abort() }),
];
const invalid = [
  (c, key) => c.put(key, 1, { ttl: 0 }),
  (c, key) => c.put(key, Buffer.alloc(2 ** 20 + 1)),
  (c, key, r) => c.get(pick(r, '', key.repeat(200))),
  (c, key, r) => c.put(pick(r, '', key.repeat(200)), 1),
  (c, key, r) =>
    c.add(key, 1, pick(r, { max: NaN }, { max: 1.5 }, { max: '99' }, { guard: 'pool/0=1' }, { guard: 'x' })),
  (c, key) => c.txn({ then: [{ op: 'misspelled', key }] }),
];
await direct.createIndex('numbers', { prefix: 'indexed/', fields: [{ field: '/n', type: 'decimal' }] });
await direct.put('indexed/1', { n: 1 });

/** Makes the calls of a seed, and returns what each has returned and stored, without what differs between runs. */
async function run(client, seed, together) {
  const random = generator(seed);
  const prefix = randomUUID();
  const calls = [];
  for (let i = 0; i < 120; i++) {
    const key = `${prefix}-${i}`;
    const initial = pick(random, undefined, 5, 5, { n: 1 });
    const call = pick(random, ...(random(40) ? valid : invalid));
    const own = generator(random(1e9) + 1);
    if (initial) await direct.put(key, initial, pick(random, {}, { ttl: 600_000 }));
    const item = await direct.get(key);
    calls.push({ key, start: () => call(client, key, own, item).catch(({ code, outcome }) => ({ code, outcome })) });
  }
  const results = [];
  for (const { start } of calls) results.push(together ? start() : await start());
  const varying = /revision|^id$/i;
  const masked = (name, field) => (varying.test(name) ? typeof field : /^remaining/.test(name) ? undefined : field);
  return Promise.all(
    calls.map(async ({ key }, i) => {
      const result = await results[i];
      const item = await direct.get(key);
      const { ready } = await direct.request('GET', `/v1/queues/${key}`).catch(() => ({}));
      const state = { result, item, expires: Boolean(item?.remaining), ready };
      return JSON.parse(JSON.stringify(state, masked).replaceAll(prefix, ''));
    }),
  );
}

test('generated calls end together as they do alone, although responses are lost and operations deferred', async (t) => {
  for (let seed = 1; seed <= 4; seed++) {
    const random = generator(seed);
    const faults = [
      (_, forward) => forward(),
      (_, forward) => forward().then(() => {}),
      (batch, forward) => defer(batch, forward, () => random(3) === 0),
      (_, forward) => forward().then(() => ({ body: 'not JSON' })),
    ];
    let batches = 0;
    const client = await proxied(t, (...batch) => faults[batches++ < 8 ? random(seed) : 0](...batch));
    // Without faults, a frozen clock prevents rival attempts, so that every outcome is known.
    t.mock.restoreAll();
    if (seed === 1) t.mock.method(performance, 'now', () => 0);
    const [alone, together] = [await run(direct, seed, false), await run(client, seed, true)];
    for (const [i, state] of together.entries()) {
      // A refusal that the cluster does not remember leaves a lost attempt in doubt.
      if (seed > 1 && state.result?.outcome === 'unknown') state.result.outcome = alone[i].result?.outcome;
      assert.deepEqual(state, alone[i], `call ${i} of seed ${seed}`);
    }
    assert.ok(batches > 0);
  }
});

test('a call that is deferred, aborted or out of time leaves the others of its batch alone', async (t) => {
  const [key, stop, reports, sizes] = [randomUUID(), new AbortController(), [], []];
  let open = false;
  const onBatch = (batch, forward) => {
    sizes.push(batch.ops.length);
    return defer(batch, forward, (op) => op.key !== key && !open);
  };
  const client = await proxied(t, onBatch, { onCall: (call) => reports.push(call) });
  const [quick, aborted, expired, patient] = [
    client.add(key),
    client.add(`${key}/aborted`, 1, { signal: stop.signal }),
    client.add(`${key}/expired`, 1, { timeout: 2000 }),
    client.add(`${key}/patient`),
  ].map((call) => call.catch((error) => error));
  assert.equal((await quick).value, 1);
  stop.abort();
  assert.deepEqual([(await aborted).code, (await expired).code], ['aborted', 'unavailable']);
  assert.match((await expired).message, /the last error was overloaded/);
  for (const seen = sizes.length; sizes.length === seen;) await direct.get(key);
  open = true;
  assert.equal((await patient).value, 1);
  assert.deepEqual(await direct.getMany([`${key}/aborted`, `${key}/expired`]), [undefined, undefined]);
  assert.deepEqual([sizes[0], sizes.at(-1), reports.at(-1).failedAttempts > 0], [4, 1, true]);
  const reported = reports.map(({ op, error }) => `${op} ${error?.code}`).sort();
  assert.deepEqual(reported, ['add aborted', 'add unavailable', 'add undefined', 'add undefined']);
});

test('a write that is aborted after its batch was sent has an unknown outcome', async (t) => {
  const [key, stop] = [randomUUID(), new AbortController()];
  const client = await proxied(t, async (_, forward) => {
    stop.abort();
    await aborted;
    return forward();
  });
  const aborted = client.add(key, 1, { signal: stop.signal }).catch((error) => error);
  await client.add(key);
  assert.deepEqual([(await aborted).code, (await aborted).outcome], ['aborted', 'unknown']);
});

test('a write that is aborted or out of time is not in the next attempt of its batch', async (t) => {
  const clock = performance.now.bind(performance);
  let skipped = 0;
  t.mock.method(performance, 'now', () => clock() + skipped);
  const [key, stop] = [randomUUID(), new AbortController()];
  const client = await proxied(t, async (batch, forward) => {
    if (stop.signal.aborted) return forward();
    const reply = await defer(batch, forward, () => true);
    stop.abort();
    skipped = timeout / 2;
    return reply;
  });
  // Without timers, only the attempt itself can notice.
  const timer = setTimeout;
  t.mock.method(globalThis, 'setTimeout', (run, ms) => timer(run, ms > 99 ? timeout : ms));
  const ended = [{ signal: stop.signal }, { timeout: timeout / 2 }].map((options) =>
    assert.rejects(client.add(key, 1, options), { outcome: 'not_applied' }),
  );
  await Promise.all([...ended, client.add(key)]);
  assert.equal((await direct.get(key)).value, 1);
});

test("calls are sent while a test's fake timers stand still", { timeout }, async (t) => {
  const client = new Trivet({ endpoints: server.endpoint, timeout });
  t.after(() => client.close());
  const fake = t.mock.method(timers, 'setImmediate', () => assert.fail('the call waits for a fake timer'));
  syncBuiltinESMExports(); // the CommonJS build sees the fake without this
  t.after(() => (fake.mock.restore(), syncBuiltinESMExports()));
  assert.equal(await client.get(randomUUID()), undefined);
});

test('the writes of a batch fail if its session has expired, and later ones get another', async (t) => {
  let expired;
  const client = await proxied(t, async ({ session }, forward) => {
    await (expired ??= direct.request('DELETE', `/v1/sessions/${session}`, { repeatable: true }));
    return forward();
  });
  const key = randomUUID();
  const refusal = { code: 'session_expired', outcome: 'unknown' };
  await Promise.all([1, 2].map(() => assert.rejects(client.add(key), refusal)));
  await Promise.all([client.add(key), client.add(key)]);
  assert.equal((await direct.get(key)).value, 2);
});

test('only calls whose trace is not sampled share a request', async (t) => {
  const sizes = [];
  const flags = ['00', '01', '00', '01'];
  const traceparent = () => `00-${'a'.repeat(32)}-${'b'.repeat(16)}-${flags.pop()}`;
  const client = await proxied(t, ({ ops }, forward) => sizes.push(ops.length) && forward(), { traceparent });
  await Promise.all([...'abcd'].map((key) => client.get(key)));
  assert.equal(sizes[0], 2);
});

test('batches shrink for large values and a slow cluster, and grow again', async (t) => {
  const clock = performance.now.bind(performance);
  let [delay, skipped, largest, current] = [0, 0, 0, ''];
  t.mock.method(performance, 'now', () => clock() + skipped);
  const onBatch = ({ ops }, forward) => {
    // A rival attempt of an earlier burst can arrive late.
    if (ops[0].key === current) [largest, skipped] = [Math.max(largest, ops.length), skipped + delay];
    return forward();
  };
  const client = await proxied(t, onBatch, { timeout: 600_000 });
  const burst = async (key) => {
    [largest, current] = [0, key];
    await Promise.all(Array.from({ length: 32 }, () => client.get(key)));
    await setImmediate(); // a batch ends just after its calls
    return largest;
  };
  for (const key of ['large', 'large/next']) await direct.put(key, 'x'.repeat(50_000));
  for (const [key, ms] of [
    ['large', 0],
    ['missing', 1000],
  ]) {
    while ((await burst('missing')) < 28);
    delay = ms;
    await burst(key);
    assert.ok((await burst(`${key}/next`)) <= 16, key);
    delay = 0;
  }
});

test('reads stop sharing batches while their results are too large for one', async (t) => {
  const time = performance.now();
  t.mock.method(performance, 'now', () => time); // a slow request would also shrink the batches
  const batched = new Set();
  const client = await proxied(t, ({ ops }, forward) => (batched.add(ops[0].key), forward()), { timeout: 600_000 });
  const burst = () => Promise.all(Array.from({ length: 4 }, () => client.get('too large')));
  await direct.put('too large', 'x'.repeat(100_000));
  await client.get('too large');
  await Promise.all([client.get('missing'), client.get('missing')]);
  assert.ok(batched.has('missing'), 'one large result does not end the batching');
  for (let i = 0; i < 2; i++) await client.get('too large');
  await burst();
  assert.ok(!batched.has('too large'));
});

test('after a stall, the queue serves its oldest calls although busy callers keep it full', async (t) => {
  let time = 0;
  t.mock.method(performance, 'now', () => time);
  const gate = new Gate(0);
  let served = 0;
  for (let i = 0; i < 100; i++) gate.enter(1000).then(() => served++, assert.fail);
  for (time = 550; time < 850; time++) {
    gate.enter(1000).catch(() => {});
    gate.leave();
  }
  gate.close();
  await Promise.resolve();
  assert.equal(served, 100);
});

test('a worker receives with its acknowledgment, and no failure of that batch costs a job or an attempt', async (t) => {
  for (const options of [{}, { concurrency: 4 }, { ordered: true }]) {
    const random = generator(7);
    const queue = randomUUID();
    const jobs = Array.from({ length: 30 }, (_, i) => i);
    for (const i of jobs) await direct.enqueue(queue, i);
    let pairs = 0;
    const client = await proxied(t, async (batch, forward) => {
      pairs += ['txn', 'receive'].every((kind) => batch.ops.some(({ op }) => op === kind));
      const fault = random(6);
      if (fault === 0) return defer(batch, forward, () => random(2) === 0);
      const reply = await forward();
      if (fault === 1) return undefined;
      return fault === 2 ? { body: 'not from a member' } : reply;
    });
    const stop = new AbortController();
    const seen = [];
    let running = 0;
    const handle = async ({ value, attempt }) => {
      seen.push([value, attempt, ++running <= (options.concurrency ?? 1)]);
      await setImmediate();
      running--;
      if (seen.length >= jobs.length - 5) stop.abort();
    };
    await client.work(queue, handle, { ...options, signal: stop.signal, visibility: '1h', onError: assert.fail });
    const rest = await direct.request('POST', `/v1/queues/${queue}/receive?values=json`, { body: { limit: 100 } });
    seen.push(...rest.jobs.map(({ json, attempt }) => [json, attempt, true]));
    if (options.concurrency) seen.sort(([a], [b]) => a - b);
    assert.deepEqual(
      seen,
      jobs.map((i) => [i, 1, true]),
    );
    assert.ok(pairs > 0);
  }
});

test('a worker polls for its next job if the cluster has no room for the result of a receive', async (t) => {
  for (const batches of [true, false]) {
    const queue = randomUUID();
    for (const i of [0, 1, 2]) await direct.enqueue(queue, i);
    const stop = new AbortController();
    const seen = [];
    let refusals = 0;
    // The room returns in the end, so that a worker which waits for it fails this test without hanging.
    const refuses = () => ++refusals < 8;
    const onOther = async ({ url, headers }, forward) =>
      url.includes('/receive') && headers['trivet-session'] && refuses()
        ? { status: 429, body: JSON.stringify(deferral.problem) }
        : forward();
    const onBatch = async (batch, forward) =>
      batches
        ? defer(batch, forward, ({ op }) => op === 'receive' && refuses())
        : { status: 413, body: '{"code":"too_large","outcome":"not_applied"}' };
    const client = await proxied(t, onBatch, { onOther });
    const handle = ({ value, attempt }) => seen.push([value, attempt]) === 3 && stop.abort();
    await client.work(queue, handle, { signal: stop.signal, visibility: '1h', onError: assert.fail });
    assert.deepEqual(seen.flat(), [0, 1, 1, 1, 2, 1]);
    assert.ok(refusals > 0 && refusals < 8, `${refusals} refusals`);
  }
});
