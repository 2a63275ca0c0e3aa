// A service written against the TypeScript client of release 0.11. If its output changes, correct the client or the server.
import { PermanentError, Trivet, TrivetError } from 'trivet-client';

const client = new Trivet({ timeout: 60_000 });

/** @param {Promise<unknown>} call */
async function refused(call) {
  const error = await call.then(() => new Error('the call succeeded'), (reason) => reason);
  if (!(error instanceof TrivetError)) throw error;
  console.log(error.code, error.outcome);
}

/** @param {string} key */
async function read(key) {
  const item = await client.get(key);
  console.log(key, item?.value, item?.version, await client.getBytes(key));
}

async function useKeys() {
  const past = new Date('2001-01-01');
  for (const value of [null, true, 1.5, 2n ** 64n, 'é', Uint8Array.of(255), [1, { at: past }]]) {
    await client.put('ts/a?b c', value);
    await read('ts/a?b c');
  }
  const { revision } = await client.put('ts/doc', { a: 1, b: 2 }, { ifRevision: 0, ttl: 3_600_000 });
  await refused(client.put('ts/doc', 1, { ifRevision: 0 }));
  await client.patch('ts/doc', { b: null, c: 3 }, { ifRevision: revision });
  console.log((await client.touch('ts/doc'))?.value, (await client.add('ts/n', 2)).value);
  await refused(client.add('ts/n', 1, { max: 2 }));
  const { succeeded, results } = await client.txn({
    if: [{ key: 'ts/doc', target: 'field', field: '/a', op: '>', json: 1 }],
    else: [{ op: 'patch', key: 'ts/doc', add: [{ field: '/a', delta: 2 }] }],
  });
  console.log(succeeded, results[0].sums, await client.delete('ts/n'), await client.delete('ts/n'));
  await read('ts/doc');
  await client.put('ts/doc', 1, { expiresAt: past });
  await read('ts/doc');
}

async function useIndex() {
  await client.createIndex('ts', { prefix: 'ts/rows/', fields: [{ field: '/n', type: 'decimal' }], unique: true, strict: true });
  for (let n = 0; n < 4; n++) await client.put(`ts/rows/${n}`, { n });
  await refused(client.put('ts/rows/x', { n: 1 }));
  for await (const item of client.list('ts/rows/', { reverse: true, limit: 3 })) console.log(item.key);
  for await (const item of client.query('ts', { startAfter: 0, endAt: 2 })) console.log(item.value);
  console.log((await client.queryPage('ts', { count: true })).count);
}

async function useWatchAndLock() {
  const lock = await client.lock('ts', { ttl: 600_000 });
  await refused(client.lock('ts'));
  for await (const update of client.watch({ prefix: 'ts/rows/' })) {
    if (update.type === 'change') {
      console.log(update.events.map((event) => [event.type, event.key]), lock.signal.aborted);
      break;
    }
    console.log(update.items.map((item) => item.key));
    await client.txn({ then: [{ op: 'put', key: 'ts/rows/9', json: { n: 9 } }, { op: 'delete', key: 'ts/rows/0' }] }, { guard: lock });
  }
  await lock.release();
  await refused(client.put('ts/late', 1, { guard: lock }));
}

async function useQueue() {
  const stop = new AbortController();
  for (const value of ['first', 'bad', 'last']) await client.enqueue('ts', value, { group: 'g', unique: value });
  await client.work('ts', async (job) => {
    console.log(job.value);
    if (job.value === 'bad') throw new PermanentError('an expected failure');
    await job.done([{ op: 'add', key: 'ts/done', delta: 1 }]);
    if (job.value === 'last') stop.abort();
  }, { signal: stop.signal, concurrency: 2, onError() {} });
  await read('ts/done');
  console.log((await client.request('GET', '/v1/queues/ts')).dead);
}

for (const use of [useKeys, useIndex, useWatchAndLock, useQueue]) await use();
await client.close();
