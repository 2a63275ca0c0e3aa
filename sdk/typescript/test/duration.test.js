import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { milliseconds } from '../src/duration.js';
import { duration } from '../src/encoding.js';
import { Trivet } from '../src/index.js';

const trivet = new Trivet({ timeout: '20s' });
const name = `duration-${process.pid}`;
after(() => trivet.close());

test('reads a duration as a member does', async () => {
  const valid = ['1500ms', '15m', '1h30m', '1.1h', '.5d', '1d12h', '2w', '1y', '1 min 30 Sec', '+90s', '2000000µs'];
  for (const ttl of valid) {
    const lease = await trivet.request('POST', '/v1/leases', { body: { ttl } });
    const converted = await trivet.request('POST', '/v1/leases', { body: { ttl: duration(ttl) } });
    assert.equal(converted.ttl, lease.ttl, ttl);
  }
  for (const ttl of ['', '15', 'm', '1M', '15mm', '1h30', '1,5h', '1e3s', '1h-5m', 'in 5m', '1 month']) {
    await assert.rejects(trivet.request('POST', '/v1/leases', { body: { ttl } }), { code: 'bad_request' }, ttl);
    assert.throws(() => milliseconds('ttl', ttl), TypeError, ttl);
  }
  assert.deepEqual([milliseconds('delay', '-1.5s'), milliseconds('delay', '0')], [-1500, 0]);
});

test('a Temporal.Duration has a fixed length', () => {
  const length = (text) => milliseconds('ttl', Temporal.Duration.from(text));
  assert.deepEqual(['PT0S', '-PT1.5S', 'P1W1DT1H'].map(length), [0, -1500, milliseconds('ttl', '8d1h')]);
  for (const text of ['P1M', 'P1Y']) assert.throws(() => length(text), /^TypeError: ttl must not have years or months/);
});

test('a time may be a Temporal.Instant', async () => {
  const key = `${name}-instant`;
  const time = Temporal.Now.instant().add({ hours: 1, nanoseconds: 1 });
  await trivet.put(`${key}/a`, { time }, { expiresAt: time });
  await trivet.txn({ then: [{ op: 'put', key: `${key}/b`, json: { time }, expires_at: time }] });
  for (const { remaining } of await trivet.getMany([`${key}/a`, `${key}/b`])) assert.ok(remaining > 3_000_000);
  await trivet.enqueue(key, 1, { runAt: time });
  await trivet.enqueue(key, 2, { delay: new Temporal.Duration() });
  const { ready, delayed } = await trivet.request('GET', `/v1/queues/${key}`);
  assert.deepEqual([ready, delayed], [1, 1]);
  await trivet.createIndex(key, { prefix: `${key}/`, fields: [{ field: '/time', type: 'time' }] });
  assert.equal((await trivet.queryPage(key, { equal: [time] })).items.length, 2);
  await trivet.request('DELETE', `/v1/indexes/${key}`);
  await assert.rejects(trivet.put(key, 1, { expiresAt: Temporal.Now.plainDateTimeISO() }), /Temporal.Instant/);
});

test('every duration may be a string or a Temporal.Duration, and an error names its option', async () => {
  const signal = AbortSignal.abort();
  const unchanged = (values) => ({ values });
  const calls = [
    ['timeout', async (timeout) => new Trivet({ timeout }).close()],
    ['timeout', (timeout) => trivet.get(name, { timeout })],
    ['timeout', (timeout) => trivet.getMany([name], { timeout })],
    ['timeout', (timeout) => trivet.list(name, { timeout }).next()],
    ['timeout', (timeout) => trivet.createIndex(name, index, { timeout })],
    ['timeout', (timeout) => trivet.queryPage(name, { timeout })],
    ['timeout', (timeout) => trivet.update(name, () => 1, { timeout })],
    ['ttl', (ttl) => trivet.put(name, 1, { ttl })],
    ['ttl', (ttl) => trivet.add(name, 1, { ttl })],
    ['ttl', (ttl) => trivet.touch(name, { ttl })],
    // The key exists, so these do not need their TTL.
    ['ttlIfNew', (ttlIfNew) => trivet.update(name, () => 1, { ttlIfNew })],
    ['ttlIfNew', (ttlIfNew) => trivet.updateMany([name], () => [1], { ttlIfNew })],
    ['ttl', (ttl) => trivet.updateOnce({ prefix: `${name}/`, key: 'a', ttl }, [name], unchanged)],
    ['ttl', (ttl) => trivet.txn({ then: [{ op: 'touch', key: name, ttl }] })],
    ['delay', (delay) => trivet.enqueue(name, 1, { delay })],
    ['period', (period) => trivet.every(name, period, { signal })],
    ...['timeout', 'wait'].map((option) => [option, (d) => trivet.request('GET', '/v1/status', { [option]: d })]),
    ...['ttl', 'wait', 'timeout'].map((option) => [option, (d) => trivet.withLock(name, () => {}, { [option]: d })]),
    ...['visibility', 'jobTimeout', 'grace', 'backoff', 'maxBackoff'].map((option) => [
      option,
      (d) => trivet.work(name, () => {}, { signal, [option]: d }),
    ]),
  ];
  const index = { prefix: `${name}-indexed/`, fields: [{ field: '/a', type: 'text' }] };
  for (const [option, call] of calls) {
    await call('15m');
    await call(Temporal.Duration.from({ minutes: 15 }));
    await assert.rejects(call('15mm'), { name: 'TypeError', message: new RegExp(`^${option} must be .*'15mm'`) });
  }
  const { remaining } = await trivet.get(name);
  assert.ok(remaining > 600_000 && remaining <= 900_000);
});
