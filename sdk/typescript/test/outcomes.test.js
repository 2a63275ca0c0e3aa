// A job or a lock ends with a success only if its work was done. These tests need the same member as client.test.js.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { after, describe, test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { Trivet, TrivetError } from '../src/index.js';
import { Transport } from '../src/transport.js';

const trivet = new Trivet({ timeout: 60_000 });
after(() => trivet.close());

describe('a job', { timeout: 120_000 }, () => {
  /**
   * Stops a worker from within its only job, and returns the job's next attempt, or `dead`, or undefined if it is gone.
   * @type {(handler: (job: object) => unknown, options: object) => Promise<number | 'dead' | undefined>}
   */
  async function nextAttempt(handler, options) {
    const queue = randomUUID();
    const stop = new AbortController();
    await trivet.enqueue(queue, 1);
    const stopAndHandle = (job) => {
      stop.abort();
      return handler(job);
    };
    await trivet.work(queue, stopAndHandle, { signal: stop.signal, backoff: 0, onError() {}, ...options });
    if ((await trivet.request('GET', `/v1/queues/${queue}`)).dead) return 'dead';
    return (await trivet.request('POST', `/v1/queues/${queue}/receive`, { body: {} })).jobs[0]?.attempt;
  }
  const returnWhenCanceled = (job) => once(job.signal, 'abort');

  test('uses an attempt if its own process delays its renewal, but not in an outage', async (t) => {
    const visibility = 3000;
    const clock = performance.now.bind(performance);
    let skipped = 0;
    t.mock.method(performance, 'now', () => clock() + skipped);
    const { send } = Transport.prototype;
    t.mock.method(Transport.prototype, 'send', async function (call) {
      if (!call.path.endsWith('/extend')) return send.call(this, call);
      skipped += Math.max(call.deadline - performance.now(), 0);
      await setImmediate();
      throw new TrivetError({ code: 'unavailable' });
    });
    const blockFor = (share) => (job) => {
      skipped += share * visibility;
      return returnWhenCanceled(job);
    };
    const options = { ordered: true, visibility, maxAttempts: 1 };
    assert.equal(await nextAttempt(blockFor(0.91), options), 'dead');
    assert.equal(await nextAttempt(blockFor(0.4), options), 'dead'); // the renewal begins too late to succeed
    assert.equal(await nextAttempt(blockFor(0), options), 1);
  });

  test('keeps its attempt if a slow cluster leaves too little time for its second renewal', async (t) => {
    const visibility = 30_000;
    const clock = performance.now.bind(performance);
    let skipped = 0;
    t.mock.method(performance, 'now', () => clock() + skipped);
    const { send } = Transport.prototype;
    let slowResponses = 2; // those of the receive and of the first renewal
    t.mock.method(Transport.prototype, 'send', async function (call) {
      if (slowResponses > 0 && /\/(receive|extend)/.test(call.path)) {
        slowResponses--;
        return send.call(this, call).finally(() => (skipped += 0.7 * visibility));
      }
      if (!call.path.endsWith('/extend')) return send.call(this, call);
      skipped += Math.max(call.deadline - performance.now(), 0);
      await setImmediate();
      throw new TrivetError({ code: 'unavailable' });
    });
    assert.equal(await nextAttempt(returnWhenCanceled, { ordered: true, visibility, maxAttempts: 1 }), 1);
  });

  test('is acknowledged after its cancellation by done, even if that is not awaited', async () => {
    for (const finish of [(job) => job.done(), (job) => void job.done()])
      assert.equal(
        await nextAttempt((job) => returnWhenCanceled(job).then(() => finish(job)), { grace: 0 }),
        undefined,
      );
  });
});

describe('request', () => {
  test('returns the jobs that a rival of its receive has taken', async (t) => {
    const queue = randomUUID();
    for (const value of [1, 2]) await trivet.enqueue(queue, value);
    const { send } = Transport.prototype;
    const twice = t.mock.method(Transport.prototype, 'send', async function (call) {
      twice.mock.restore();
      const winner = await send.call(this, call);
      call.unused(await send.call(this, call));
      return winner;
    });
    for (const json of [1, 2]) {
      const options = { body: { wait: '20s' }, wait: '20s' };
      const [job] = (await trivet.request('POST', `/v1/queues/${queue}/receive?values=json`, options)).jobs;
      assert.deepEqual([job.json, job.attempt], [json, 1]);
    }
  });
});

describe('a lock', { timeout: 120_000 }, () => {
  const ttl = 600_000;
  const lost = { code: 'lock_lost' };
  const revoke = ({ name, token }) => trivet.request('DELETE', `/v1/locks/${name}`, { query: { token } });

  test("fails its block if it was lost, but does not hide the block's error", async () => {
    const name = randomUUID();
    assert.equal(await trivet.withLock(name, () => 7, { ttl }), 7);
    await assert.rejects(trivet.withLock(name, revoke, { ttl }), lost);
    const write = (guard) => revoke(guard).then(() => trivet.put(name, 1, { guard }));
    await assert.rejects(trivet.withLock(name, write, { ttl }), { code: 'guard_failed' });
    await assert.rejects(trivet.withLock(name, assert.fail, { ttl }), assert.AssertionError);
    assert.equal((await trivet.request('GET', `/v1/locks/${name}`)).holder, null);
  });

  test('counts as lost after an unconfirmed release only if its TTL had passed', async (t) => {
    for (const problem of [{ code: 'unavailable' }, { code: 'guard_failed', outcome: 'unknown' }]) {
      const timely = await trivet.lock(randomUUID(), { ttl });
      const late = await trivet.lock(randomUUID(), { ttl });
      t.mock.method(Transport.prototype, 'send', () => Promise.reject(new TrivetError(problem)));
      await timely.release();
      const time = performance.now() + ttl;
      t.mock.method(performance, 'now', () => time);
      await assert.rejects(late.release(), lost);
      t.mock.restoreAll();
    }
  });
});
