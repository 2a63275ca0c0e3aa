import assert from 'node:assert/strict';
import { test } from 'node:test';
import axios from 'axios';
import createClient from 'openapi-fetch';
import type { paths } from './api.js';

const baseUrl = process.env.TRIVET_URL;
const client = createClient<paths>({ baseUrl });

test('keys and counters', async () => {
  const path = { key: 'ts/a b?%' };
  const put = await client.PUT('/v1/kv/{key}', { params: { path }, body: '9', bodySerializer: body => body });
  assert.equal(put.data?.created, true);
  const add = await client.POST('/v1/kv/{key}', { params: { path, query: { add: -10, min: 0 } } });
  assert.deepEqual([add.error?.code, add.error?.value], ['out_of_bounds', 9]);
  assert.equal((await client.GET('/v1/kv/{key}', { params: { path }, parseAs: 'text' })).data, '9');
});

test('documents, queues and indexes', async () => {
  const key = 'ts/items/1', queue = 'ts-mail', index = 'ts-price';
  const created = await client.PUT('/v1/indexes/{index}', {
    params: { path: { index } }, body: { prefix: 'ts/items/', fields: [{ field: '/price', type: 'decimal' }] },
  });
  assert.equal(created.data?.state, 'ready');
  await client.POST('/v1/batch', { body: { ops: [{ op: 'put', key, json: { price: 19.9, stock: 7 } }] } });
  assert.equal((await client.PATCH('/v1/kv/{key}', { params: { path: { key } }, body: { name: 'Atlas' } })).data?.version, 2);

  const txn = await client.POST('/v1/txn', {
    body: {
      if: [{ key, target: 'field', field: '/price', op: '<=', json: 20 }],
      then: [
        { op: 'patch', key, add: [{ field: '/stock', delta: -3, min: 0 }] },
        { op: 'enqueue', queue, json: { item: 1 } },
        { op: 'range', prefix: 'ts/items/', count_only: true },
      ],
    },
  });
  assert.deepEqual([txn.data?.results[0].sums, txn.data?.results[2].count], [[4], 1]);

  const found = await client.POST('/v1/indexes/{index}/query', { params: { path: { index }, query: { values: 'json' } }, body: { start: 19.9 } });
  assert.ok(typeof found.data === 'object');
  assert.deepEqual(found.data.items[0].json, { price: 19.9, stock: 4, name: 'Atlas' });

  const received = await client.POST('/v1/queues/{queue}/receive', { params: { path: { queue }, query: { values: 'json' } }, body: { wait: '5s' } });
  const job = received.data!.jobs[0];
  assert.deepEqual(job.json, { item: 1 });
  const ack = () => client.POST('/v1/queues/{queue}/jobs/{id}/ack', { params: { path: { queue, id: job.id! } }, body: { receipt: job.receipt } });
  assert.equal((await ack()).response.status, 200);
  assert.equal((await ack()).error?.code, 'job_lost');
});

test('axios, which accepts JSON by default', async () => {
  const url = `${baseUrl}/v1/kv/axios/user`, user = { name: 'Ann', phone: '1' };
  await axios.put(url, user);
  assert.equal((await axios.get(url)).data.value, JSON.stringify(user));
  assert.deepEqual((await axios.get(url, { params: { raw: true } })).data, user);
  await axios.patch(url, { phone: null });
  assert.deepEqual((await axios.get(url, { params: { values: 'json' } })).data.json, { name: 'Ann' });
});
