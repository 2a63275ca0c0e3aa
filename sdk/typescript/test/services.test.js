// Schedules, updates of several keys, hooks and the test server.
// These tests need the same member as client.test.js, and trivet in the PATH.
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { context, propagation, trace } from '@opentelemetry/api';
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks';
import { W3CTraceContextPropagator } from '@opentelemetry/core';
import { TracerProvider, InMemorySpanExporter, SimpleSpanProcessor } from '@opentelemetry/sdk-trace';
import tracing from '../examples/tracing.cjs';
import { Trivet, TrivetError } from '../src/index.js';
import { startServer } from '../src/testing.js';

const timeout = 60_000;
const day = 86_400_000;
const trivet = new Trivet({ timeout });
after(() => trivet.close());

/** @param {() => unknown} condition */
async function until(condition) {
  while (!(await condition())) await sleep(20);
}

/**
 * Returns a client that is closed at the end of the test.
 * @type {(t: import('node:test').TestContext, options?: import('../src/types.js').Options) => Trivet}
 */
function own(t, options) {
  const client = new Trivet({ timeout, ...options });
  t.after(() => client.close());
  return client;
}

describe('a schedule', { timeout: 120_000 }, () => {
  /**
   * Runs a schedule on each client until the queue has n more jobs, and returns their values.
   * @type {(clients: Trivet[], queue: string, period: number, n: number) => Promise<number[]>}
   */
  async function run(clients, queue, period, n) {
    const stop = new AbortController();
    const { signal } = stop;
    const starts = [];
    await Promise.all([
      ...clients.map((client) => client.every(queue, period, { signal, onError: null })),
      trivet.work(
        queue,
        (job) => {
          if (starts.push(job.value) >= n) stop.abort();
        },
        { signal },
      ),
    ]);
    return starts;
  }

  test('enqueues each period once, however many instances run', async (t) => {
    const starts = await run(
      [1, 2, 3, 4].map(() => own(t)),
      randomUUID(),
      1000,
      4,
    );
    assert.deepEqual(starts, [...new Set(starts)].sort());
    assert.ok(
      starts.every((start) => start % 1000 === 0 && Math.abs(start - Date.now()) < day),
      String(starts),
    );
  });

  test("ignores the instance's clock, skips missed periods, and repairs its key", async (t) => {
    const now = Date.now();
    const period = 3650 * day;
    const current = now - (now % period);
    t.mock.method(Date, 'now', () => now + 2 * period);
    for (const last of [undefined, current - 3 * period, current + 5 * period, 'text']) {
      const queue = randomUUID();
      if (last) await trivet.put(`schedules/${queue}`, last);
      assert.deepEqual(await run([trivet], queue, period, 1), [current]);
    }
  });

  test('does not repeat a recorded period, also with a longer one', async (t) => {
    const queue = randomUUID();
    const ops = [];
    const client = own(t, { onCall: ({ op }) => ops.push(op) });
    await trivet.put(`schedules/${queue}`, Date.now());
    const closed = assert.rejects(client.every(queue, 3650 * day), { code: 'closed' });
    await until(() => ops.length >= 3);
    await Promise.all([client.close(), closed]);
    assert.deepEqual(ops, ['get', 'txn', 'get']); // the transaction gives the key its expiry
  });

  test('outlasts an outage, but not a refusal at its start', async (t) => {
    const client = own(t);
    const queue = randomUUID();
    const stop = new AbortController();
    const errors = [];
    t.mock
      .method(client, 'get')
      .mock.mockImplementationOnce(() => Promise.reject(new TrivetError({ code: 'unavailable' })));
    const running = client.every(queue, day, { signal: stop.signal, onError: (error) => errors.push(error.code) });
    await until(async () => (await trivet.get(`schedules/${queue}`))?.value > 0);
    stop.abort();
    assert.deepEqual([await running, errors], [undefined, ['unavailable']]);
    await assert.rejects(own(t, { token: 'wrong' }).every(queue, day), { code: 'unauthenticated' });
    await assert.rejects(client.every('q'.repeat(2000), day), TrivetError);
    for (const period of [999, 1000.5, '999ms', null]) await assert.rejects(client.every(queue, period), RangeError);
    for (const name of ['', 'a/b', null]) await assert.rejects(client.every(name, day), TypeError);
  });
});

describe('an update of several keys', { concurrency: true, timeout: 120_000 }, () => {
  test('loses nothing among other clients and single updates', async (t) => {
    const keys = [0, 1, 2].map(() => randomUUID());
    const clients = [own(t), own(t)];
    await Promise.all(
      Array.from({ length: 60 }, (_, i) =>
        Promise.all([
          clients[i % 2].updateMany([keys[i % 3], keys[(i + 1) % 3]], ([a = 0, b = 0]) => [a - 1, b + 2]),
          clients[i % 2].update(keys[i % 3], (n = 0) => n + 1),
        ]),
      ),
    );
    assert.deepEqual(
      (await trivet.getMany(keys)).map(({ value }) => value),
      [40, 40, 40],
    );
  });

  test("takes turns with one client's other updates, in any order of the keys", async () => {
    const keys = [randomUUID(), randomUUID()];
    let runs = 0;
    await Promise.all(
      Array.from({ length: 40 }, (_, i) => trivet.updateMany(i % 2 ? keys : keys.toReversed(), () => [++runs, runs])),
    );
    assert.equal(runs, 40);
  });

  test('does not line up updates that write nothing', async () => {
    const key = randomUUID();
    await trivet.put(key, 0);
    const refuse = (check) => trivet.update(key, () => check().then(() => Promise.reject(new Error('sold out'))));
    const keep = (check) => trivet.updateMany([key], (values) => check().then(() => values));
    for (const [buy, outcome] of [
      [refuse, 'Error: sold out'],
      [keep, '0'],
    ]) {
      // The checks after the first end only once they all run at the same time.
      const running = [];
      const check = () =>
        new Promise((resolve) => {
          if ([1, 100].includes(running.push(resolve))) running.forEach((finish) => finish());
        });
      const results = await Promise.all(Array.from({ length: 100 }, () => buy(check).then(String, String)));
      assert.deepEqual(results, Array(100).fill(outcome));
    }
  });

  test('sells exactly the stock while refusals and writes mix', async () => {
    const key = randomUUID();
    await trivet.put(key, 20);
    const buy = (count) => trivet.update(key, (stock) => (stock >= count ? stock - count : Promise.reject('sold out')));
    const results = await Promise.allSettled(Array.from({ length: 60 }, (_, i) => buy(i % 2 ? 1 : 100)));
    assert.equal(results.filter(({ reason }) => reason === 'sold out').length, 40);
    assert.equal((await trivet.get(key)).value, 0);
  });

  test('keeps TTLs, digits and bytes, and writes only what has changed', async () => {
    const keys = [0, 1, 2, 3].map(() => randomUUID());
    const [edited, same, binary] = keys;
    await trivet.put(edited, Buffer.from('{"a":0.10000000000000000001,"b":12345678901234567890}'), { ttl: day });
    await trivet.put(same, Buffer.from('[1.0, 2]'));
    await trivet.put(binary, Buffer.of(255));
    await trivet.updateMany(keys, ([a, b, c]) => [Object.assign(a, { n: 1 }), b, c.fill(254), null], {
      ttlIfNew: 3 * day,
    });
    assert.equal(String(await trivet.getBytes(edited)), '{"a":0.10000000000000000001,"b":12345678901234567890,"n":1}');
    const items = await trivet.getMany(keys);
    assert.deepEqual(
      items.map(({ version, remaining = 0 }) => [version, Math.round(remaining / day)]),
      [
        [2, 1],
        [1, 0],
        [2, 0],
        [1, 3],
      ],
    );
    assert.deepEqual(
      items.slice(2).map(({ value }) => value),
      [Buffer.of(254), null],
    );
  });
});

describe('the hooks', { timeout: 120_000 }, () => {
  test('give OpenTelemetry a span for each call of a request, without keys', async (t) => {
    const exporter = new InMemorySpanExporter();
    const client = own(t, tracing);
    const key = randomUUID();
    trace.setGlobalTracerProvider(new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] }));
    context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
    t.after(() => {
      trace.disable();
      context.disable();
    });
    await client.get(key);
    // Some of the requests wait in the client's queue.
    const parents = await Promise.all(
      Array.from({ length: 40 }, (_, i) =>
        trace.getTracer('test').startActiveSpan('request', async (span) => {
          const name = `${key}-${i}`;
          await client.get(name);
          await client.touch(name);
          await client.add(name);
          await assert.rejects(client.put(name, 1, { ifRevision: 0 }));
          await client.list(name).next();
          await client.enqueue(name, 1);
          await client.request('GET', `/v1/queues/${name}`);
          return span.spanContext().spanId;
        }),
      ),
    );
    const spans = exporter.getFinishedSpans();
    assert.equal(spans.length, 7 * parents.length);
    for (const parent of parents) {
      assert.deepEqual(
        spans
          .filter((span) => span.parentSpanContext.spanId === parent)
          .map((span) => span.name + (span.status.code ? '!' : '')),
        ['get', 'touch', 'add', 'put!', 'list', 'enqueue', 'GET /v1/queues'],
      );
    }
    assert.ok(
      !JSON.stringify(spans.map(({ attributes, status, events }) => [attributes, status, events])).includes(key),
    );
  });

  test('send a valid traceparent in every attempt, and never change a result', async (t) => {
    const headers = [];
    const calls = [];
    const warnings = t.mock.method(process, 'emitWarning', () => {}).mock;
    const server = createServer((request, response) => {
      if (request.url.includes('/v1/kv'))
        response.statusCode = headers.push(request.headers.traceparent) === 1 ? 503 : 200;
      response.end('{"json":1}');
    }).listen(0, '127.0.0.1');
    t.after(() => {
      server.close().closeAllConnections();
      propagation.disable();
      context.disable();
    });
    await once(server, 'listening');
    const endpoints = `http://127.0.0.1:${server.address().port}`;
    const parent = { traceId: 'a'.repeat(32), spanId: 'b'.repeat(16), traceFlags: 1 };
    context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
    propagation.setGlobalPropagator(new W3CTraceContextPropagator());
    const client = own(t, { endpoints, traceparent: tracing.traceparent, onCall: (call) => calls.push(call) });
    await context.with(trace.setSpanContext(context.active(), parent), () => client.get('k'));
    assert.deepEqual(
      [[...new Set(headers)], calls.length, calls[0].failedAttempts > 0],
      [[`00-${parent.traceId}-${parent.spanId}-01`], 1, true],
    );

    const fail = () => {
      throw new Error('broken');
    };
    for (const hook of [
      fail,
      async () => fail(),
      () => 'a\r\nb: c',
      () => `00-${'0'.repeat(32)}-${parent.spanId}-01`,
      () => null,
      null,
    ]) {
      assert.equal((await own(t, { endpoints, traceparent: hook, onCall: hook }).get('k')).value, 1);
      assert.equal(headers.at(-1), undefined);
    }
    assert.equal(warnings.callCount(), 2);
  });
});

describe('the test server', { concurrency: true, timeout: 120_000 }, () => {
  const script = `import { startServer } from '${new URL('../src/testing.js', import.meta.url)}';
    console.log((await startServer()).endpoint);`;

  test('is a cluster of its own, whatever the environment names', async () => {
    const key = randomUUID();
    const servers = await Promise.all([startServer(), startServer()]);
    await servers[0].trivet.put(key, 1, { timeout });
    assert.deepEqual([await servers[1].trivet.get(key, { timeout }), await trivet.get(key)], [undefined, undefined]);
    await Promise.all([...servers, ...servers].map(({ stop }) => stop()));
  });

  for (const [ending, rest] of [
    ['ends', ''],
    ['is killed', 'setInterval(() => {}, 1000)'],
  ]) {
    test(`leaves nothing behind when the test process ${ending}`, async (t) => {
      const TMPDIR = mkdtempSync(join(tmpdir(), 'trivet-'));
      t.after(() => rmSync(TMPDIR, { recursive: true }));
      const child = spawn(process.execPath, ['--input-type=module', '-e', script + rest], {
        env: { ...process.env, TMPDIR },
        stdio: ['ignore', 'pipe', 'inherit'],
      });
      const exited = once(child, 'exit');
      await once(child.stdout, 'data');
      if (rest) assert.equal(readdirSync(TMPDIR).length, 1);
      if (rest) child.kill('SIGKILL');
      await exited;
      await until(() => readdirSync(TMPDIR).length === 0); // the directory goes after the server
    });
  }

  test('says so if there is no binary', async () => {
    await assert.rejects(
      promisify(execFile)(process.execPath, ['--input-type=module', '-e', script], { env: { PATH: '/nonexistent' } }),
      /trivet, which must be in the PATH/,
    );
  });
});

test('onCall names a query and its index', async (t) => {
  const calls = [];
  const client = own(t, { onCall: ({ op, index }) => calls.push([op, index]) });
  await assert.rejects(client.queryPage('no-such.index', {}), { code: 'not_found' });
  await client.get('v1/indexes/key');
  assert.deepEqual(calls, [
    ['query', 'no-such.index'],
    ['get', undefined],
  ]);
});
