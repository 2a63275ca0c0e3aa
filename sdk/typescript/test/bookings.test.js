// Updates that depend on queries, jobs that move with them, and evictable keys. These tests need trivet in the PATH.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { after, test } from 'node:test';
import { Trivet } from '../src/index.js';
import { startServer } from '../src/testing.js';
import { Transport } from '../src/transport.js';

const server = await startServer();
const trivet = new Trivet({ endpoints: server.endpoint, timeout: 60_000 });
after(() => trivet.close().then(server.stop));
const fields = [
  { field: '/room', type: 'text' },
  { field: '/end', type: 'time' },
];
await trivet.createIndex('bookings', { prefix: 'bookings/', fields });

const guide = readFileSync(new URL('../../../docs/typescript-and-python.md', import.meta.url), 'utf8');
const [, example] = /## Depend on a query.*?```js\n(.*?)```/s.exec(guide);
const AsyncFunction = (async () => {}).constructor;
const [book, move, cancel] = ['book', 'move', 'cancel'].map((name) => {
  const code = example.replace('transaction(book)', `transaction(${name})`);
  return new AsyncFunction('trivet', 'TakenError', 'key', 'room', 'start', 'end', code).bind(null, trivet, RangeError);
});
const at = (hour) => new Date(Date.UTC(new Date().getUTCFullYear() + 1, 0, 1, hour));
const reminders = async () => (await trivet.request('GET', '/v1/queues/reminders/jobs?state=delayed')).jobs;

test("the guide's booking goes to one of twelve callers, and its reminder moves and ends with it", async () => {
  const keys = Array.from({ length: 12 }, (_, i) => `bookings/${i}`);
  const results = await Promise.allSettled(keys.map((key, i) => book(key, 'blue', at(i % 2), at(2))));
  assert.equal(results.filter(({ reason }) => reason instanceof RangeError).length, 11);
  const key = keys[results.findIndex(({ status }) => status === 'fulfilled')];
  await assert.rejects(book(key, 'blue', at(6), at(5)), /must end after/);
  await move(key, 'blue', at(5), at(6));
  assert.deepEqual(
    (await reminders()).map((job) => [job.unique, new Date(job.run_at)]),
    [[key, at(5)]],
  );
  await cancel(key);
  await assert.rejects(move(key, 'blue', at(5), at(6)), /canceled/);
  assert.deepEqual([await reminders(), await trivet.get(key)], [[], undefined]);
});

test('every kind of update runs again if, and only if, what it read through tx has changed', async () => {
  const updates = [
    (key, change) => trivet.update(key, change),
    (key, change) => trivet.updateMany([key], async (_, tx) => [await change(_, tx)]),
    (key, change) =>
      trivet.updateOnce({ prefix: 'requests/', key }, [key], async (_, tx) => ({ values: [await change(_, tx)] })),
  ];
  const reads = [
    (tx, room) => tx.list(`bookings/${room}/`).next(),
    (tx, room) => tx.query('bookings', { equal: [room] }).next(),
    (tx, room) => tx.queryPage('bookings', { equal: [room] }),
  ];
  for (const update of updates) {
    for (const read of reads) {
      for (const inside of [true, false]) {
        const room = randomUUID();
        const written = inside ? room : randomUUID();
        let runs = 0;
        await update(room, async (_, tx) => {
          await read(tx, room);
          if (++runs === 1) await server.trivet.put(`bookings/${written}/a`, { room: written, end: at(0) });
          tx.ops.push({ op: 'add', key: `${room}/commits`, delta: 1, ttl: 600_000 });
          return runs;
        });
        const stored = await trivet.getMany([room, `${room}/commits`]);
        assert.deepEqual(
          stored.map(({ value }) => value),
          [inside ? 2 : 1, 1],
          `${update} with ${read}`,
        );
      }
    }
  }
});

test('a tx that is misused fails', async () => {
  const key = randomUUID();
  await assert.rejects(
    trivet.update(key, (n = 0, step = 1) => n + step),
    /its tx/,
  );
  await assert.rejects(
    trivet.update(key, (_, tx) => ((tx.ops = []), 1)),
    TypeError,
  );
  await assert.rejects(
    trivet.update(key, (_, tx) => tx.ops.push({ op: 'delete', prefix: '' })),
    /prefix is empty/,
  );
  assert.equal(await trivet.get(key), undefined);
  let kept;
  await trivet.update(key, (_, tx) => ((kept = tx), 1));
  assert.throws(() => kept.ops.push({ op: 'delete', key }), TypeError);
});

test('a key stays evictable through updates, and a watch reports its eviction', async () => {
  const keys = ['cache/a', 'cache/b'];
  await Promise.all(keys.map((key) => trivet.put(key, 1, { evictable: true })));
  await trivet.update(keys[0], () => 2);
  await trivet.updateMany(keys, () => [3, 3]);
  assert.deepEqual(
    (await trivet.getMany(keys)).map(({ evictable }) => evictable),
    [true, true],
  );
  await trivet.put(keys[1], 4);
  assert.equal((await trivet.get(keys[1])).evictable, undefined);

  const watch = trivet.watch({ key: keys[0] });
  await watch.next();
  await trivet.request('PUT', '/v1/quotas', { query: { prefix: 'cache/' }, body: { limit_bytes: 5000 } });
  for (let i = 0; i < 100; i++) await trivet.put(`cache/${i}`, 1, { evictable: true });
  assert.deepEqual((await watch.next()).value.events, [{ type: 'delete', key: keys[0], reason: 'evicted' }]);
  await watch.return();
});

test('concurrent queries share a request', async (t) => {
  const client = new Trivet({ endpoints: server.endpoint, timeout: 60_000 });
  t.after(() => client.close());
  await client.put('bookings/green', { room: 'green', end: at(0) });
  const query = (room) => client.queryPage('bookings', { equal: [room] });
  const alone = [];
  for (const room of ['green', 'none']) alone.push(await trivet.queryPage('bookings', { equal: [room] }));
  const sent = t.mock.method(Transport.prototype, 'send').mock;
  assert.deepEqual(await Promise.all(['green', 'none'].map(query)), alone);
  assert.equal(sent.callCount(), 1);
});
