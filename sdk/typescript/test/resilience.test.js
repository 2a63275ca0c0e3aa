// Values, clones, the queue of calls and lock waits. These tests need the same member as client.test.js.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createServer, get } from 'node:http';
import https from 'node:https';
import { json } from 'node:stream/consumers';
import { after, describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import tls from 'node:tls';
import { gzipSync } from 'node:zlib';
import { Config } from '../src/config.js';
import { Gate } from '../src/gate.js';
import { Trivet } from '../src/index.js';
import { Member } from '../src/member.js';
import { Pool } from '../src/pool.js';
import { Sessions } from '../src/sessions.js';
import { Transport } from '../src/transport.js';
import { Worker } from '../src/worker.js';

const timeout = 60_000, trivet = new Trivet({ timeout });
after(() => trivet.close());

/** @param {() => unknown} condition */
async function until(condition) {
  while (!await condition()) await sleep(20);
}

/** Returns a client of a mock endpoint. @type {(t: import('node:test').TestContext, serve: import('node:http').RequestListener) => Promise<Trivet>} */
async function mocked(t, serve) {
  const server = createServer(serve).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const client = new Trivet(`http://127.0.0.1:${server.address().port}`, { timeout });
  t.after(async () => { await client.close(); server.close().closeAllConnections(); });
  return client;
}

/** @param {number} depth */
const nested = (depth) => JSON.parse('['.repeat(depth) + ']'.repeat(depth));

describe('the client', { concurrency: true, timeout: 120_000 }, () => {
  test('stores a value faithfully or refuses it', async () => {
    const key = randomUUID();
    for (const value of ['\ud83d', { '\\\ude00': 1 }, nested(33), [new Set([1])], new Map(), [Uint8Array.of(1)], [new Date(NaN)], Promise.resolve()]) {
      for (const call of ['put', 'enqueue']) await assert.rejects(trivet[call](key, value), (error) => error instanceof TypeError || error.code === 'bad_request');
    }
    for (const value of ['😀\\ud83d', nested(32), ['"', '['.repeat(40)]]) {
      await trivet.put(key, value);
      assert.deepEqual((await trivet.get(key)).value, value);
    }
    await trivet.put(key, Uint8Array.of(255, 1).buffer);
    assert.deepEqual((await trivet.get(key)).value, Buffer.of(255, 1));
  });

  test('does not deadlock when two updates each contain the other', async () => {
    const keys = [randomUUID(), randomUUID()], entered = new Set();
    await Promise.all(keys.map((key, i) => trivet.update(key, async (n = 0) => {
      if (entered.has(key)) return n + 1;
      entered.add(key);
      await until(() => entered.size === 2);
      await trivet.update(keys[1 - i], (m = 0) => m + 1);
      return n + 1;
    })));
    assert.deepEqual((await trivet.getMany(keys)).map(({ value }) => value), [2, 2]);
  });

  test('takes durations in a transaction as milliseconds, but leaves values alone', async () => {
    const key = randomUUID(), json = { ttl: 5, then: [{ delay: 1 }] };
    await trivet.txn({ then: [{ op: 'txn', then: [{ op: 'put', key, json, ttl: 600_000 }, { op: 'enqueue', queue: key, json, delay: 600_000 }] }] });
    const { value, remaining } = await trivet.get(key), { delayed } = await trivet.request('GET', `/v1/queues/${key}`);
    assert.deepEqual([value, remaining > 300_000, delayed], [json, true, 1]);
  });

  test('reads a response that a proxy has compressed on request', async (t) => {
    const client = await mocked(t, (_, response) => response.writeHead(200, { 'content-type': 'application/json', 'content-encoding': 'gzip' }).end(gzipSync('[1]')));
    assert.deepEqual(await client.request('GET', '/v1/status', { headers: { 'accept-encoding': 'gzip' } }), [1]);
  });

  test('keeps the digits of numbers that an update does not change', async () => {
    const key = randomUUID(), [a, b] = ['0.10000000000000000001', '0.10000000000000000002'];
    for (const [before, change, expected] of [
      [`{"a":${a},"b":1.0,"c":1e999,"d":-0,"e":12345678901234567890}`, (v) => ({ ...v, n: 1 }), `{"a":${a},"b":1.0,"c":1e999,"d":-0,"e":12345678901234567890,"n":1}`],
      [`[{"p":${a}},{"p":${b}}]`, (v) => v.reverse(), `[{"p":${b}},{"p":${a}}]`],
      [`[{"p":2.50},{"p":${a}}]`, (v) => [{ ...v[1] }], `[{"p":${a}}]`],
      [`[${a},${b},1.50]`, (v) => v.with(2, 3), `[${a},${b},3]`],
    ]) {
      await trivet.put(key, Buffer.from(before));
      await trivet.update(key, change);
      assert.equal(String(await trivet.getBytes(key)), expected);
    }
  });

  test('gets more keys and bytes than one transaction returns', async () => {
    const key = randomUUID();
    await trivet.put(key, null);
    const item = await trivet.get(key), keys = Array.from({ length: 600 }, (_, i) => (i % 7 ? `${key}/${i}` : key));
    assert.deepEqual(await trivet.getMany(keys), keys.map((name) => (name === key ? item : undefined)));
    await trivet.put(key, 'x'.repeat(1e6));
    assert.deepEqual((await trivet.getMany(Array(9).fill(key))).map(({ value }) => value.length), Array(9).fill(1e6));
  });

  test('ignores no argument silently', async () => {
    const key = randomUUID();
    await assert.rejects(trivet.put(key, 1, 60_000), /must be an object, not number/);
    await assert.rejects(trivet.lock(key, 60_000), /must be an object, not number/);
    for (const call of ['add', 'enqueue']) await assert.rejects(trivet[call](key, 1, { ifRevision: 5 }), /unknown field ifRevision/);
    await assert.rejects(trivet.lock(key, { tll: 5 }), /unknown field tll/);
  });

  test('keeps large integers beside any text', async () => {
    const key = randomUUID(), value = { é: '日本 12345678901234567890', n: [2n ** 64n, '😀', -(2n ** 53n), 2 ** 53 - 1], after: '語' };
    await trivet.put(key, value);
    assert.deepEqual(await trivet.update(key, (old) => old), value);
    assert.deepEqual((await trivet.get(key)).value, value);
  });

  test("never takes a clone's result, even on a retry", async (t) => {
    const key = randomUUID(), transport = new Transport(new Config({}));
    t.after(() => transport.close());
    let inherited;
    const clones = [1, 2, 3].map(() => new Sessions({
      config: transport.config,
      send: (call) => (call.path === '/v1/sessions' ? inherited ??= transport.send(call) : transport.send(call).then(() => transport.send(call))),
    }));
    const sums = [], add = (clone) => clone.write({ method: 'POST', path: `/v1/kv/${key}?add=1`, headers: {}, write: true, deadline: Infinity })
      .then(({ body }) => sums.push(JSON.parse(body).value), (error) => assert.deepEqual([error.code, error.outcome], ['session_expired', 'unknown']));
    for (let round = 0; round < 5; round++) await Promise.all(clones.map(add));
    assert.ok(sums.length >= 5);
    assert.deepEqual(sums, [...new Set(sums)]);
  });

  test('finishes pending writes when it is closed', async () => {
    const key = randomUUID(), own = new Trivet({ timeout });
    await own.add(key);
    await Promise.all([...Array.from({ length: 40 }, () => own.add(key)), own.close()]);
    assert.equal((await trivet.get(key)).value, 41);
  });

  test('ends a quiet watch on return', async () => {
    const watch = trivet.watch({ key: randomUUID() });
    await watch.next();
    assert.deepEqual((await Promise.all([watch.next(), watch.return()])).map(({ done }) => done), [true, true]);
  });

  test('waits for a lock in parts of one TTL, and of at most 10 s behind a balancer', async (t) => {
    const client = await mocked(t, async (request, response) => {
      response.end(request.method === 'POST' ? `{"token":${parseInt((await json(request)).wait)}}` : '{}');
    });
    for (const [ttl, part] of [[9000, 9000], [600_000, 10_000]]) assert.equal((await client.lock('l', { ttl, wait: Infinity })).token, part);
  });

  test('stores the message of an Error', async () => {
    const key = randomUUID();
    await trivet.put(key, [new RangeError('far'), Object.assign(new Error('gone'), { code: 'ENOENT' })]);
    assert.deepEqual((await trivet.get(key)).value, [{ name: 'RangeError', message: 'far' }, { name: 'Error', message: 'gone', code: 'ENOENT' }]);
  });

  test('finds a healthy member behind a balancer, without canceling or multiplying the call', async (t) => {
    const hung = [];
    const client = await mocked(t, (request, response) => (hung.length < 5 ? hung.push(request) : response.end('{"json":1}')));
    assert.equal((await client.get('k')).value, 1);
    assert.deepEqual(hung.map(({ url, socket }) => [url === '/readyz', socket.destroyed]).sort(), [false, false, true, true, true].map((probe) => [probe, false]));
  });

  test('leaves a connection whose member has no leader', async (t) => {
    let isolated;
    const client = await mocked(t, ({ socket }, response) => response.writeHead((isolated ??= socket) === socket ? 503 : 200).end('{"json":1}'));
    assert.equal((await client.get('k')).value, 1);
  });
});

test('a burst starts only a few handshakes, and reports why they failed', async (t) => {
  const server = createServer().listen(0, '127.0.0.1'); // without TLS
  t.after(() => server.close());
  await once(server, 'listening');
  t.mock.method(performance, 'now', () => 0);
  const url = new URL(`https://127.0.0.1:${server.address().port}`), { agent } = new Pool(url), connects = t.mock.method(tls, 'connect').mock;
  const failures = Array.from({ length: 10 }, () => once(https.get(url, { agent }), 'error'));
  assert.equal(connects.callCount(), 4);
  for (const [error] of await Promise.all(failures)) assert.match(error.message, /SSL/);
});

test('the queue serves the oldest call, then the newest, and refuses the rest unsent', async (t) => {
  let time = 0;
  t.mock.method(performance, 'now', () => time);
  const gate = new Gate(0), events = [];
  const calls = [0, 1, 2, 3].map((n) => gate.enter(1000).then(() => events.push(n), (error) => events.push(error.outcome)));
  for (time of [100, 600, 950]) gate.leave();
  await Promise.all(calls);
  assert.deepEqual([events, gate.enter(1000)], [[0, 3, 'not_applied', 'not_applied'], undefined]);
});

test('the queue turns to the newest call early only while calls are being aborted', async (t) => {
  let time = 0;
  t.mock.method(performance, 'now', () => time);
  const gate = new Gate(0), { signal } = new AbortController(), order = [];
  const calls = [0, 1, 2, 3, 4].map((n) => gate.enter(60_000, signal).then(() => order.push(n)));
  time = 2000;
  gate.leave();
  gate.aborted(0);
  for (time of [2100, 2200, 9000, 9000]) gate.leave();
  await Promise.all(calls);
  assert.deepEqual(order, [0, 4, 3, 1, 2]);
});

test('an idle client keeps only a few connections of a burst', { timeout: 120_000 }, async (t) => {
  const held = [], server = createServer({ keepAliveTimeout: 0 }, (_, response) => {
    if (held.push(response) === 20) for (const each of held) each.end();
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const url = new URL(`http://127.0.0.1:${server.address().port}`), pool = new Pool(url), clock = performance.now.bind(performance);
  t.after(() => { pool.close(); server.close(); });
  const sockets = await Promise.all(Array.from({ length: 20 }, async () => {
    const [response] = await once(get(url, { agent: pool.agent }), 'response'), { socket } = response;
    await once(response.resume(), 'end');
    return socket;
  }));
  t.mock.method(performance, 'now', () => clock() + 6000);
  await until(() => sockets.filter(({ destroyed }) => !destroyed).length === 4);
});

test('idle connections are closed once per silence, and not for one slow call or for waits', (t) => {
  t.mock.method(performance, 'now', () => 1000);
  const member = new Member(new URL('http://127.0.0.1'), new Config({})), closes = t.mock.method(member.pool, 'closeIdle').mock;
  for (const [responds, due, expected] of [[true, [0], 0], [true, [0, 900], 0], [true, [5000, 0, 5000], 0], [false, [0], 1], [false, [0, 0], 1], [true, [0, 0], 2]]) {
    if (responds) member.responded();
    for (const time of due) member.expect(time);
    member.dropIfSilent(200);
    assert.equal(closes.callCount(), expected, String(due));
  }
});

test('idle watches share one timer', async (t) => {
  const own = new Trivet({ timeout }), watches = Array.from({ length: 20 }, () => own.watch({ key: randomUUID() }));
  t.after(() => own.close());
  await Promise.all(watches.map((watch) => watch.next()));
  const timers = t.mock.method(globalThis, 'setTimeout').mock, waiting = watches.map((watch) => watch.next());
  await sleep(500);
  assert.ok(timers.callCount() < watches.length, `${timers.callCount()} timers`);
  await Promise.all([...waiting, ...watches.map((watch) => watch.return())]);
});

test('a call gets through when the idle connections to all members are dead', { timeout: 120_000 }, async (t) => {
  const used = new Set(), hung = [];
  let dropped = false;
  const server = createServer((request, response) => {
    if (dropped && used.has(request.socket)) return hung.push(request);
    if (!dropped) used.add(request.socket);
    if (dropped || used.size === 8) for (const each of [response, ...hung.splice(0, dropped ? 0 : Infinity)]) each.end('{"json":1}');
    else hung.push(response);
  }).listen(0, '127.0.0.1');
  server.keepAliveTimeout = 0;
  await once(server, 'listening');
  const transport = new Transport(new Config({ endpoints: ['a', 'b'].map((base) => `http://127.0.0.1:${server.address().port}/${base}`) }));
  t.after(() => { transport.close(); server.close().closeAllConnections(); });
  const get = () => transport.send({ method: 'GET', path: '/v1/kv/k', headers: {}, deadline: Infinity });
  await Promise.all([get(), get(), get()]); // they stall, and so connect to both members
  dropped = true;
  await get();
  assert.ok(hung.every(({ socket }) => !socket.destroyed), 'it waited for an attempt to time out');
});

test('a suspect excludes others for a limited time, unless its attempt is the last', async (t) => {
  let time = 0;
  t.mock.method(performance, 'now', () => time);
  for (const [attempt, expected] of [[3, 1], [4, 2], [25, 5]]) {
    const stop = new AbortController(), jobs = [{ id: 'a', receipt: 'a', attempt, suspect: true }];
    let receives = 0, skips = 0;
    const api = {
      closers: new Set(),
      async send(_, path, { body }) {
        if (body.skip_suspects) [skips, time] = [skips + 1, time + 31_000];
        if (path.endsWith('/receive') && ++receives > 5) stop.abort();
        await sleep(0);
        return { body: JSON.stringify({ jobs: jobs.splice(0) }) };
      },
      operate: async () => ({ results: [] }),
    };
    await new Worker(api, 'q', () => once(stop.signal, 'abort'), { concurrency: 2, signal: stop.signal }).run();
    assert.equal(skips, expected);
  }
});

test('a waiter keeps its place from part to part, and leaves when it is closed', { timeout: 120_000 }, async (t) => {
  // Two endpoints allow parts of 300 s. Only the client's clock skips ahead, so a stall cannot make the place expire.
  const name = randomUUID(), endpoint = process.env.TRIVET_ENDPOINTS, own = new Trivet([endpoint, endpoint], { timeout });
  t.after(() => own.close());
  const queue = async () => (await trivet.request('GET', `/v1/locks/${name}`)).queue;
  await trivet.request('POST', `/v1/locks/${name}`, { body: { ttl: '600s' } });
  const refused = assert.rejects(own.lock(name, { ttl: 300_000, wait: 350_000 }), { code: 'closed' });
  await until(async () => (await queue()).length > 0);
  const [{ token }] = await queue(), clock = performance.now.bind(performance);
  t.mock.method(performance, 'now', () => clock() + 200_000);
  await until(async () => {
    const places = await queue();
    assert.deepEqual(places.map((place) => place.token), [token]);
    return /^[12]m/.test(places[0].remaining); // the last part has the remaining 150 s
  });
  await Promise.all([own.close(), refused]);
  await until(async () => (await queue()).length === 0);
});

for (const [outcome, cancels] of [['keeps its place', false], ['can leave the queue', true]]) {
  test(`a waiter ${outcome} although a part of its wait was never applied`, async (t) => {
    const clock = performance.now.bind(performance), stop = new AbortController(), continued = [];
    let first, outage = 0;
    t.mock.method(performance, 'now', () => clock() + outage);
    const client = await mocked(t, async (request, response) => {
      if (request.url === '/readyz' && first && cancels) return stop.abort();
      if (request.url === '/readyz' && first && outage < 200_000) return void (outage += 40_000);
      const key = request.headers['idempotency-key'];
      if (!key) return response.end('{}');
      if (key === (first ??= key)) return;
      continued.push((await json(request)).continues);
      response.writeHead(cancels ? 423 : 200).end(cancels ? '{"code":"locked","status":423,"outcome":"not_applied"}' : '{"token":1}');
    });
    const lock = client.lock('l', { ttl: 4000, wait: Infinity, signal: stop.signal });
    await (cancels ? assert.rejects(lock, { code: 'aborted' }) : lock);
    await client.close();
    assert.ok(continued.includes(first));
  });
}

test('writes that the cluster defers do not hold up the others', async (t) => {
  const client = await mocked(t, ({ url }, response) => {
    if (url.endsWith('/deferred')) response.writeHead(429).end('{"code":"overloaded","retryable":true,"outcome":"not_applied"}');
    else response.end('{"session":1,"deleted":1}');
  });
  const stop = new AbortController();
  const deferred = Promise.allSettled(Array.from({ length: 32 }, () => client.put('deferred', 1, { timeout: Infinity, signal: stop.signal })));
  assert.ok(await client.delete('other', { timeout: 20_000 }).finally(() => stop.abort()));
  await deferred;
});

test('an idle session is replaced if either clock has advanced', async (t) => {
  const time = { wall: 0, monotonic: 0 };
  t.mock.method(Date, 'now', () => time.wall);
  t.mock.method(performance, 'now', () => time.monotonic);
  let opened = 0;
  const sessions = new Sessions({ config: new Config({ token: '' }), send: async ({ path }) => ({ body: `{"session":${opened += path === '/v1/sessions'}}` }) });
  for (const [clock, ms, expected] of [['wall', 0, 1], ['wall', 1000, 1], ['wall', 120_000, 2], ['monotonic', 120_000, 3]]) {
    time[clock] += ms;
    await sessions.write({ method: 'PUT', path: '/v1/kv/k', headers: {} });
    assert.equal(opened, expected);
  }
});

test('writes share the open sessions when the cluster has no room for more', async (t) => {
  let full = false;
  const client = await mocked(t, ({ url }, response) => {
    if (url === '/v1/sessions' && full) response.writeHead(429).end('{"code":"overloaded","retryable":true,"outcome":"not_applied"}');
    else response.end('{"session":1}');
  });
  await client.put('k', 0);
  full = true;
  await Promise.all([1, 2, 3].map((n) => client.put('k', n, { timeout: 20_000 })));
});

test('a waiter does not continue a part that only hung members have received', async (t) => {
  const keys = new Set(), unprobed = new Set(['/a/readyz', '/b/readyz']), stop = new AbortController();
  let attempts = 0;
  const server = createServer(({ headers }, response) => {
    if (unprobed.delete(response.req.url)) return void response.end(); // each hangs once it has been admitted
    if (!headers['idempotency-key'] || stop.signal.aborted) return;
    keys.add(headers['idempotency-key']);
    if (++attempts === 2) stop.abort();
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const client = new Trivet(['a', 'b'].map((base) => `http://127.0.0.1:${server.address().port}/${base}`), { timeout: 100 });
  t.after(async () => { await client.close(); server.close().closeAllConnections(); });
  await assert.rejects(client.lock('l', { ttl: 4000, wait: Infinity, signal: stop.signal }), { code: 'aborted' });
  assert.equal(keys.size, 1);
});
