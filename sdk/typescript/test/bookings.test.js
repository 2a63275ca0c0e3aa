// The guide's booking, and the tx of an update. These tests need trivet in the PATH.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { after, test } from 'node:test';
import { Trivet } from '../src/index.js';
import { startServer } from '../src/testing.js';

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
    trivet.update(key, (_, tx) => void tx.ops.push({ op: 'delete', prefix: '' })),
    /prefix is empty/,
  );
  assert.equal(await trivet.get(key), undefined);
  let kept;
  await trivet.update(key, (_, tx) => ((kept = tx), 1));
  assert.throws(() => kept.ops.push({ op: 'delete', key }), TypeError);
});
