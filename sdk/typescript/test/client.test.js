// These tests need a secured member: `make sdk-check` starts one, and sets TRIVET_CERTS.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { Config } from '../src/config.js';
import { Trivet, TrivetError } from '../src/index.js';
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

describe('the client', { concurrency: true, timeout: 120_000 }, () => {
  test('refuses what it cannot store', async () => {
    for (const value of [undefined, NaN, { a: Infinity }, () => {}]) await assert.rejects(trivet.put('refused', value), TypeError);
    await assert.rejects(trivet.get(undefined), TypeError);
    await assert.rejects(trivet.delete(''), { code: 'bad_key', outcome: 'not_applied' });
    await assert.rejects(trivet.put('refused', Buffer.alloc(2 ** 20 + 1)), { code: 'too_large' });
    await assert.rejects(trivet.work('q', () => {}, { concurrency: 0 }), RangeError);
    assert.equal(await trivet.get('refused'), undefined);
  });

  test("completes concurrent writes whose responses exceed a session's space", async (t) => {
    const key = randomUUID(), own = new Trivet({ timeout: 60_000 });
    t.after(() => own.close());
    await own.put(`${key}/large`, Buffer.alloc(2 ** 20, 'x'));
    await Promise.all(Array.from({ length: 20 }, () => own.txn({ then: [{ op: 'add', key, delta: 1 }, { op: 'get', key: `${key}/large` }] })));
    assert.equal((await own.get(key)).value, 20);
  });

  test('ends a watch when its signal is aborted', async () => {
    const stop = new AbortController(), watch = trivet.watch({ prefix: randomUUID(), signal: stop.signal });
    await watch.next();
    const end = watch.next();
    stop.abort();
    assert.equal((await end).done, true);
  });

  test('holds a group for a running handler after the next job was lost before its start', async () => {
    const ids = ['first', 'lost', 'last'], events = [], stop = new AbortController();
    const api = {
      closers: new Set(),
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

  test('records an error that is not valid Unicode', async (t) => {
    const queue = randomUUID();
    await trivet.enqueue(queue, 1);
    work(t, queue, () => { throw new Error('half a pair: \ud83d'); }, { maxAttempts: 1 });
    await drained(queue);
    assert.match(String(await collect(trivet.list(`queues/${queue}/error/`), 'value')), /half a pair/);
  });

  test('commits operations that a handler did not await', async (t) => {
    const queue = randomUUID();
    for (let i = 0; i < 20; i++) await trivet.enqueue(queue, i);
    work(t, queue, (job) => { void job.done([{ op: 'add', key: queue, delta: 1 }, { op: 'put', key: `${queue}/large`, json: 'x'.repeat(200_000) }]); });
    await drained(queue);
    assert.equal((await trivet.get(queue)).value, 20);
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
