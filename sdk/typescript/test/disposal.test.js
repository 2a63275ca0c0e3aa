// What a program must close or stop works with `await using`.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { test } from 'node:test';
import { Trivet } from '../src/index.js';
import { startServer } from '../src/testing.js';

test('a client finishes its writes and closes', async () => {
  let client, write;
  {
    await using trivet = (client = new Trivet());
    write = trivet.add(randomUUID());
  }
  assert.equal((await write).value, 1);
  await assert.rejects(client.get('k'), { code: 'closed' });
});

test('a lock is released, and reports its loss', async () => {
  await using trivet = new Trivet();
  const name = randomUUID();
  const revoke = ({ token }) => trivet.request('DELETE', `/v1/locks/${name}`, { query: { token } });
  async function hold(block) {
    await using lock = await trivet.lock(name, { ttl: '10m' });
    await block(lock);
  }
  await hold((guard) => trivet.put(name, 1, { guard }));
  await hold((lock) => lock.release());
  await assert.rejects(hold(assert.fail), assert.AssertionError);
  await assert.rejects(hold(revoke), { code: 'lock_lost' });
  await assert.rejects(
    hold((guard) => revoke(guard).then(() => trivet.put(name, 2, { guard }))),
    { code: 'guard_failed' },
  );
  await assert.rejects(
    hold((guard) => revoke(guard).then(() => trivet.update(name, () => 2, { guard }))),
    { code: 'guard_failed' },
  );
});

test('a watch ends while it waits for a change', async () => {
  await using trivet = new Trivet();
  let next;
  {
    await using watch = trivet.watch({ key: randomUUID() });
    await watch.next();
    next = watch.next();
  }
  assert.equal((await next).done, true);
});

test('a test server stops', async () => {
  let endpoint;
  {
    await using server = await startServer();
    ({ endpoint } = server);
  }
  await assert.rejects(fetch(endpoint), ({ cause }) => cause.code === 'ECONNREFUSED');
});
