// These tests need a secured member: `make sdk-check` starts one, and sets TRIVET_CERTS.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { Config } from '../src/config.js';
import { PermanentError, Trivet, TrivetError } from '../src/index.js';
import { Worker } from '../src/worker.js';

const trivet = new Trivet({ timeout: 60_000 });
after(() => trivet.close());

async function until(condition) {
  while (!await condition()) await sleep(20);
}

async function collect(items, field = 'key') {
  const all = [];
  for await (const item of items) all.push(item[field]);
  return all;
}

/** Runs a worker until the end of the test, or until the result is called. */
function work(t, queue, handler, options) {
  const stop = new AbortController(), working = trivet.work(queue, handler, { signal: stop.signal, onError() {}, ...options });
  const end = () => { stop.abort(); return working; };
  t.after(end);
  return end;
}

const status = (queue) => trivet.request('GET', `/v1/queues/${queue}`);
const drained = (queue) => until(async () => { const s = await status(queue); return s.ready + s.in_flight + s.delayed + (s.blocked ?? 0) === 0; });
const response = (document) => ({ body: Buffer.from(JSON.stringify(document)) });
const aborted = (signal) => signal.aborted || once(signal, 'abort');

describe('the client', { concurrency: true, timeout: 120_000 }, () => {
  test('keeps any key and value intact', async () => {
    const values = [null, false, 0, '', 'a\u2028"\\', { n: 2n ** 64n, m: [-(2n ** 53n) - 1n, 2 ** 53 - 1, 0.12345678901234568], s: '12345678901234567890' },
      ['\\"'.repeat(200_000), 2n ** 60n], Buffer.from([0xff, 0]), Buffer.from('plain'), Buffer.alloc(0)];
    for (const [i, key] of ['.', '..', 'a/../b', 'a//b/', 'a?b#c&d=e', '%2F +', 'é\n😀', 'x', 'y', 'z'].entries()) {
      await trivet.put(key, values[i]);
      const item = await trivet.get(key);
      assert.deepEqual([item.key, item.value], [key, values[i]]);
      assert.equal(await trivet.delete(key), true);
      assert.deepEqual([await trivet.get(key), await trivet.getBytes(key), await trivet.delete(key)], [undefined, undefined, false]);
    }
    await trivet.put('exact', Buffer.from('1.50 '));
    assert.equal(String(await trivet.getBytes('exact')), '1.50 ');
  });

  test('refuses what it cannot store', async () => {
    for (const value of [undefined, NaN, { a: Infinity }, () => {}]) await assert.rejects(trivet.put('refused', value), TypeError);
    await assert.rejects(trivet.get(undefined), TypeError);
    await assert.rejects(trivet.delete(''), { code: 'bad_key', outcome: 'not_applied' });
    await assert.rejects(trivet.put('refused', Buffer.alloc(2 ** 20 + 1)), { code: 'too_large' });
    await assert.rejects(trivet.work('q', () => {}, { concurrency: 0 }), RangeError);
    assert.equal(await trivet.get('refused'), undefined);
  });

  test('applies conditions, patches, counters and transactions', async () => {
    const key = randomUUID(), { revision } = await trivet.put(key, { a: 1, b: 2 }, { ifRevision: 0, ttl: 3_600_000 });
    await assert.rejects(trivet.put(key, 1, { ifRevision: 0 }), { code: 'precondition_failed', outcome: 'not_applied' });
    await trivet.patch(key, { b: null, c: 3 }, { ifRevision: revision });
    await assert.rejects(trivet.delete(key, { ifRevision: revision }), { code: 'precondition_failed' });
    assert.deepEqual((await trivet.touch(key)).value, { a: 1, c: 3 });
    for (const { remaining } of [await trivet.get(key), await trivet.touch(key), await trivet.add(`${key}/rate`, 1, { ttl: 3_600_000 })]) {
      assert.ok(remaining > 3_000_000 && remaining < 3_700_000, String(remaining));
    }
    assert.equal(await trivet.touch(`${key}/missing`), undefined);
    assert.equal((await trivet.add(`${key}/n`, 2n ** 62n + 1n)).value, 2n ** 62n + 1n);
    await assert.rejects(trivet.add(`${key}/n`, 1, { max: 5 }), (error) => error.code === 'out_of_bounds' && error.problem.value === 2n ** 62n + 1n);
    const { succeeded, results } = await trivet.txn({
      if: [{ key, target: 'field', field: '/a', op: '>', json: 1 }], else: [{ op: 'patch', key, add: [{ field: '/a', delta: 2 }] }],
    });
    assert.deepEqual([succeeded, results[0].sums], [false, [3]]);
    await trivet.put(key, 1, { expiresAt: new Date(1000) });
    assert.equal(await trivet.get(key), undefined);
  });

  test("completes concurrent writes whose responses exceed a session's space", async (t) => {
    const key = randomUUID(), own = new Trivet({ timeout: 60_000 });
    t.after(() => own.close());
    await own.put(`${key}/large`, Buffer.alloc(2 ** 20, 'x'));
    await Promise.all(Array.from({ length: 20 }, () => own.txn({ then: [{ op: 'add', key, delta: 1 }, { op: 'get', key: `${key}/large` }] })));
    assert.equal((await own.get(key)).value, 20);
  });

  test('reports an unknown outcome for a write without an identity whose response was lost', async (t) => {
    let applied = false;
    const server = createServer((request, reply) => {
      if (!applied && (applied = request.method === 'DELETE')) request.socket.destroy();
      else reply.writeHead(404).end('{"status":404,"code":"not_found","outcome":"not_applied"}');
    }).listen(0, '127.0.0.1');
    t.after(() => server.close().closeAllConnections());
    await once(server, 'listening');
    const other = new Trivet({ endpoints: `http://127.0.0.1:${server.address().port}`, timeout: 60_000 });
    await assert.rejects(other.request('DELETE', '/v1/things/1', { repeatable: true }), { code: 'not_found', outcome: 'unknown' });
  });

  test('iterates over the pages of lists and queries', async () => {
    const name = randomUUID(), keys = Array.from({ length: 1100 }, (_, n) => `${name}/+${String(n).padStart(4, '0')}`);
    for (let i = 0; i < keys.length; i += 100) await trivet.txn({ then: keys.slice(i, i + 100).map((key, j) => ({ op: 'put', key, json: { n: i + j } })) });
    await trivet.createIndex(name, { prefix: `${name}/`, fields: [{ field: '/n', type: 'decimal' }] });
    assert.deepEqual(await collect(trivet.list(`${name}/`)), keys);
    assert.deepEqual(await collect(trivet.list(`${name}/`, { reverse: true, limit: 1001 })), keys.toReversed().slice(0, 1001));
    assert.deepEqual(await collect(trivet.query(name, { start: 5, limit: 1050 })), keys.slice(5, 1055));
    assert.deepEqual(await collect(trivet.query(name, { startAfter: 5, endAt: 7 })), keys.slice(6, 8));
    await assert.rejects(trivet.put(keys[0], 1, { tll: 5 }), /unknown field tll/);
    assert.equal((await trivet.queryPage(name, { end: 7, count: true, limit: 0 })).count, 7);
  });

  test('watches from a snapshot or a revision', async () => {
    const prefix = `${randomUUID()}/`, stop = new AbortController();
    const { revision } = await trivet.put(`${prefix}a`, 1), watch = trivet.watch({ prefix, signal: stop.signal });
    assert.deepEqual((await watch.next()).value.items.map((item) => item.value), [1]);
    const text = '\u2028é'.repeat(100_000);
    await trivet.txn({ then: [{ op: 'put', key: `${prefix}b`, json: text }, { op: 'delete', key: `${prefix}a` }] });
    const { value: change } = await watch.next();
    assert.deepEqual(change.events.map((event) => [event.type, event.value]), [['put', text], ['delete', undefined]]);
    for await (const update of trivet.watch({ prefix, after: revision })) {
      assert.deepEqual(update, change);
      break;
    }
    const end = watch.next();
    stop.abort();
    assert.equal((await end).done, true);
    await assert.rejects(trivet.watch({ prefix, after: 2 ** 52 }).next(), { code: 'future_revision' });
  });

  test('passes a lock on, and guards writes with it', async () => {
    const name = `${randomUUID()}/a,b=c`, first = await trivet.lock(name, { ttl: 600_000 });
    const waiting = async (n) => (await trivet.request('GET', `/v1/locks/${encodeURIComponent(name)}`)).waiting === n;
    await assert.rejects(trivet.lock(name), { code: 'locked' });
    const giveUp = new AbortController(), abandoned = trivet.lock(name, { ttl: 600_000, wait: Infinity, signal: giveUp.signal });
    await until(() => waiting(1));
    giveUp.abort();
    await assert.rejects(abandoned, { code: 'aborted' });
    await until(() => waiting(0));
    const second = trivet.lock(name, { ttl: 600_000, wait: Infinity });
    await until(() => waiting(1));
    await trivet.put(name, 1, { guard: first });
    await first.release();
    assert.ok((await second).token > first.token && first.signal.aborted);
    await assert.rejects(trivet.put(name, 2, { guard: first }), { code: 'guard_failed' });
    await (await second).release();
  });

  test('holds a group for a running handler after the next job was lost before its start', async () => {
    const ids = ['first', 'lost', 'last'], events = [], stop = new AbortController();
    const api = {
      async send(_, path) {
        if (path.endsWith('/lost/extend')) throw new TrivetError({ code: 'job_lost' });
        if (path.endsWith('/last/extend')) events.push('renewed');
        if (path.endsWith('/last/nack')) ids.push('last');
        if (!path.endsWith('/receive')) return response({});
        await sleep(ids[0] === 'lost' ? 1100 : 100); // late enough to be renewed before its start
        return response({ jobs: ids.splice(0, 1).map((id) => ({ id, receipt: id, attempt: 1, group: 'a' })) });
      },
      operate: (method, path) => api.send(method, path).then(() => ({ results: [] })),
    };
    await new Worker(api, 'q', async ({ id }) => {
      if (id === 'first') await until(() => events.length > 0);
      else stop.abort();
      events.push(id);
    }, { concurrency: 3, visibility: 3000, signal: stop.signal }).run();
    assert.deepEqual(events.filter((event) => event !== 'renewed'), ['first', 'last']);
  });

  test('retries jobs, makes dead letters, and ignores what a handler returns', async (t) => {
    const queue = randomUUID(), runs = [];
    for (const value of ['returns', 'flaky', 'fails', 'permanent', 'slow']) await trivet.enqueue(queue, value);
    work(t, queue, async (job) => {
      runs.push(job.value);
      if (job.value === 'permanent') throw new PermanentError('no');
      if (job.value === 'slow') await aborted(job.signal);
      if (job.value !== 'returns' && (job.value !== 'flaky' || job.attempt === 1)) throw new Error('half a pair: \ud83d');
      return { messageId: 1 };
    }, { concurrency: 3, maxAttempts: 2, backoff: 1, jobTimeout: 200 });
    await drained(queue);
    assert.deepEqual(runs.sort(), ['fails', 'fails', 'flaky', 'flaky', 'permanent', 'returns', 'slow', 'slow']);
    const errors = (await collect(trivet.list(`queues/${queue}/error/`), 'value')).map(String);
    assert.deepEqual([(await status(queue)).dead, errors.filter((text) => text.includes('timed out')).length], [3, 1]);
  });

  test('commits operations that a handler did not await', async (t) => {
    const queue = randomUUID();
    for (let i = 0; i < 20; i++) await trivet.enqueue(queue, i);
    work(t, queue, (job) => { void job.done([{ op: 'add', key: queue, delta: 1 }, { op: 'put', key: `${queue}/large`, json: 'x'.repeat(200_000) }]); });
    await drained(queue);
    assert.equal((await trivet.get(queue)).value, 20);
  });

  test('holds a group, but not the worker, until a handler that ignores its signal returns', async (t) => {
    const queue = randomUUID(), events = [];
    for (const [value, group] of [['hangs', 'a'], ['next', 'a'], ['other', 'b']]) await trivet.enqueue(queue, value, { group });
    work(t, queue, async ({ value, done }) => {
      if (value === 'hangs') await until(() => events.includes('other'));
      events.push(value);
      await done();
    }, { jobTimeout: 1 });
    await drained(queue);
    assert.deepEqual(events, ['other', 'hangs', 'next']);
  });

  test('returns the attempt of a job that a shutdown interrupts', async (t) => {
    const queue = randomUUID(), attempts = [];
    await trivet.enqueue(queue, Buffer.from([0xff]));
    for (const round of [1, 2]) {
      const stop = work(t, queue, async (job) => {
        attempts.push([job.attempt, job.value]);
        await aborted(job.signal);
        job.signal.throwIfAborted();
      }, { grace: 0 });
      await until(() => attempts.length === round);
      await stop();
    }
    assert.deepEqual(attempts, [[1, Buffer.from([0xff])], [1, Buffer.from([0xff])]]);
  });

  test('merges unique jobs', async () => {
    const queue = randomUUID(), { id } = await trivet.enqueue(queue, 1, { unique: 'key' }), second = await trivet.enqueue(queue, 2, { unique: 'key' });
    assert.deepEqual([second.id, second.merged], [id, true]);
  });

  test('runs one suspect at a time', async (t) => {
    const queue = randomUUID(), events = [];
    for (const value of ['suspect', 'suspect']) await trivet.enqueue(queue, value);
    await trivet.request('POST', `/v1/queues/${queue}/receive`, { body: { limit: 2, visibility: '1s' }, repeatable: true, wait: 60_000 });
    await until(async () => (await status(queue)).ready === 2);
    work(t, queue, async ({ value }) => {
      events.push(value);
      if (value === 'healthy') return;
      if (events.length === 1) await trivet.enqueue(queue, 'healthy');
      await until(() => events.includes('healthy'));
      events.push('end');
    }, { concurrency: 5, maxAttempts: 2, visibility: 600_000 });
    await drained(queue);
    assert.deepEqual(events.filter((event) => event !== 'healthy'), ['suspect', 'end', 'suspect', 'end']);
  });

  test('reads settings as editors save them, and names what is wrong', async (t) => {
    const dir = mkdtempSync(join(tmpdir(), 'trivet-')), original = (name) => readFileSync(join(process.env.TRIVET_CERTS, name), 'utf8').replaceAll('\n', '\r\n');
    t.after(() => rmSync(dir, { recursive: true }));
    writeFileSync(join(dir, 'token'), `\ufeff${original('token')}`, 'utf16le');
    writeFileSync(join(dir, 'ca.crt'), `\ufeff${original('ca.crt')}`);
    writeFileSync(join(dir, 'empty'), '');
    const other = new Trivet({ certs: dir, endpoints: ` ${process.env.TRIVET_ENDPOINTS}/ ,`, timeout: 60_000 });
    await other.put('settings', 1);
    await other.close();
    await assert.rejects(other.put('settings', 2), { code: 'closed', outcome: 'not_applied' });
    assert.throws(() => new Trivet({ tokenFile: join(dir, 'empty') }), /empty must hold one token/);
    assert.throws(() => new Trivet({ ca: join(dir, 'empty') }), /no PEM certificate/);
    assert.throws(() => new Trivet({ endpoints: 'ftp://127.0.0.1' }), /not an HTTP/);
    const denied = new Trivet({ token: 'wrong', timeout: 60_000 });
    await assert.rejects(denied.put('settings', 3), { code: 'unauthenticated', outcome: 'not_applied' });
    await assert.rejects(denied.work('q', () => {}), { code: 'unauthenticated' });
  });

  test('reads endpoints and credentials as the CLI does', (t) => {
    const urls = (options) => new Config(options).endpoints.map(String);
    assert.deepEqual(urls({ endpoints: 'a,b:443,[::1],https://c,https://d:1/v1/,e/proxy' }),
      ['https://a:7071/', 'https://b/', 'https://[::1]:7071/', 'https://c/', 'https://d:1/', 'https://e:7071/proxy']);
    for (const endpoints of ['https://ann:secret@a', 'ann:secret@a:bad', 'https://a?token=secret']) {
      assert.throws(() => urls({ endpoints }), (error) => error instanceof TypeError && !error.message.includes('secret'));
    }
    assert.deepEqual(urls({ endpoints: 'a:1', ca: '', certs: '' }), ['https://a:1/']);

    // The system's CAs apply if there is no other.
    const certs = mkdtempSync(join(tmpdir(), 'trivet-')), member = join(process.env.TRIVET_CERTS, '../n1');
    t.after(() => rmSync(certs, { recursive: true }));
    assert.throws(() => new Config({ certs }), /ca\.crt/);
    writeFileSync(join(certs, 'token'), 'word');
    const config = new Config({ certs, endpoints: 'a:1', clientCert: join(member, 'api.crt'), clientKey: join(member, 'api.key') });
    assert.deepEqual([config.token(), config.secured, String(config.endpoints)], ['word', true, 'https://a:1/']);
  });

  test('does not keep an idle process alive', async () => {
    const script = `import { Trivet } from '${new URL('../src/index.js', import.meta.url)}'; console.log((await new Trivet({ timeout: 60_000 }).add('${randomUUID()}')).value)`;
    assert.equal((await promisify(execFile)(process.execPath, ['--input-type=module', '-e', script])).stdout, '1\n');
  });

  test('reports its locks as lost when it is closed', async () => {
    const other = new Trivet({ timeout: 60_000 }), { signal, release } = await other.lock(randomUUID(), { ttl: 600_000 });
    await other.close();
    const { reason } = signal;
    await assert.rejects(release(), reason);
    assert.equal(reason?.code, 'lock_lost');
  });
});
