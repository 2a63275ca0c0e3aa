// Requests that are applied once, and ownership guards. These tests need the same member as client.test.js.
import assert from 'node:assert/strict';
import { createHash, randomUUID } from 'node:crypto';
import { after, describe, test } from 'node:test';
import { Api } from '../src/api.js';
import { Trivet, TrivetError } from '../src/index.js';

const timeout = 60_000;
const minute = 60_000;
const trivet = new Trivet({ timeout });
const other = new Trivet({ timeout });
after(() => Promise.all([trivet.close(), other.close()]));

const sha256 = (text) => createHash('sha256').update(text).digest('hex');
const deposit = ([balance = 0]) => ({ values: [balance + 5], result: { balance: balance + 5 } });
const never = () => assert.fail('the function was called');

/** Returns a new request, the key of its record, and a key for it to change. */
function newRequest() {
  const key = randomUUID();
  const once = { prefix: `${key}/requests/`, key: 'a', request: 'POST /café' };
  return { once, record: `${once.prefix}a`, key };
}

/** Creates a pool with one instance, and returns its Trivet-Owner header and a function that ends its ownership. */
async function ownership() {
  const pool = randomUUID();
  const path = `/v1/pools/${pool}`;
  await trivet.request('PUT', path, { body: { partitions: 1, ttl: '10m' } });
  const { partitions } = await trivet.request('PUT', `${path}/instances/a`, { body: { address: '127.0.0.1:1' } });
  return { guard: `${pool}/0=${partitions[0].token}`, leave: () => trivet.request('DELETE', `${path}/instances/a`) };
}

describe('updateOnce', { timeout: 120_000 }, () => {
  test('records the result with the writes, and replays it to another client', async () => {
    const { once, record, key } = newRequest();
    assert.deepEqual(await trivet.updateOnce(once, [key], deposit), { balance: 5 });
    const asBytes = { ...once, request: Buffer.from(once.request) };
    assert.deepEqual(await other.updateOnce(asBytes, [key], never), { balance: 5 });
    assert.equal(String(await trivet.getBytes(record)), `{"request":"${sha256(once.request)}","result":{"balance":5}}`);
    const [account, stored] = await trivet.getMany([key, record]);
    assert.deepEqual([account.value, account.version, account.modRevision], [5, 1, stored.modRevision]);
  });

  test('applies one of two duplicates that have both read the keys', async () => {
    const { once, key } = newRequest();
    let runs = 0;
    let proceed;
    const both = new Promise((resolve) => {
      proceed = resolve;
    });
    // Each writes a key of its own, so that only the record can make them conflict.
    const keys = [`${key}/1`, `${key}/2`];
    const attempt = (client, i) =>
      client.updateOnce(once, [keys[i]], async () => {
        if (++runs === 2) proceed();
        await both;
        return { values: [1], result: i };
      });
    const results = await Promise.all([trivet, other].map(attempt));
    assert.deepEqual([runs, results[0]], [2, results[1]]);
    assert.deepEqual((await trivet.getMany(keys)).map(Boolean), [results[0] === 0, results[0] === 1]);
  });

  test('refuses another request with the same key, and a value that is no record', async () => {
    const { once, record, key } = newRequest();
    const hash = sha256(once.request);
    const reused = (error) =>
      error instanceof TrivetError &&
      error.code === 'idempotency_key_reused' &&
      error.outcome === 'not_applied' &&
      error.problem.status === 422;
    await trivet.updateOnce(once, [key], deposit);
    await assert.rejects(other.updateOnce({ ...once, request: 'another' }, [key], never), reused);
    for (const value of [null, 1, 'text', [], { request: hash }, { result: 1 }, Buffer.of(255), Buffer.of()]) {
      await trivet.put(record, value);
      await assert.rejects(trivet.updateOnce(once, [key], never), reused);
    }
  });

  test('gives the record its own TTL', async () => {
    for (const [ttl, minutes] of [
      [undefined, 10],
      [60 * minute, 60],
    ]) {
      const { once, record, key } = newRequest();
      await trivet.updateOnce({ ...once, ttl }, [key], deposit, { ttlIfNew: 120 * minute });
      const items = await trivet.getMany([record, key]);
      assert.deepEqual(
        items.map(({ remaining }) => Math.round(remaining / (10 * minute)) * 10),
        [minutes, 120],
      );
    }
  });

  test('is a plain update without a key', async () => {
    const { once, key } = newRequest();
    for (const [i, none] of [undefined, null, ''].entries()) {
      assert.deepEqual(await trivet.updateOnce({ ...once, key: none }, [key], deposit), { balance: 5 * (i + 1) });
    }
    assert.equal((await trivet.list(once.prefix).next()).done, true);
  });

  test('records a refusal that is returned, but not one that is thrown', async () => {
    const { once, record, key } = newRequest();
    const refusal = new Error('no funds');
    await assert.rejects(
      trivet.updateOnce(once, [key], () => {
        throw refusal;
      }),
      refusal,
    );
    assert.equal(await trivet.get(record), undefined);
    assert.equal(await trivet.updateOnce(once, [key], (values) => ({ values, result: 'no funds' })), 'no funds');
    assert.equal(await trivet.get(key), undefined);
    assert.equal(await other.updateOnce(once, [key], never), 'no funds');
  });

  test('returns the same decoded result at first and in a replay', async () => {
    const big = 12345678901234567890n;
    for (const [result, decoded] of [
      [undefined, null],
      [0, 0],
      [
        [new Date(0), big],
        [new Date(0).toJSON(), big],
      ],
    ]) {
      const { once } = newRequest();
      assert.deepEqual(await trivet.updateOnce(once, [], (values) => ({ values, result })), decoded);
      assert.deepEqual(await other.updateOnce(once, [], never), decoded);
    }
  });

  test("replays a record in Go's format", async () => {
    const {
      once: { prefix },
      record,
      key,
    } = newRequest();
    const deep = '['.repeat(40) + ']'.repeat(40);
    const empty = 'e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855';
    for (const result of ['{"note":"\\u003cé\\u003e"}', 'null', deep]) {
      await trivet.put(record, Buffer.from(`{"request":"${empty}","result":${result}}`));
      assert.deepEqual(await trivet.updateOnce({ prefix, key: 'a' }, [key], never), JSON.parse(result));
    }
  });

  test('keeps the text of numbers', async () => {
    const { once, key } = newRequest();
    await trivet.put(key, Buffer.from('{"a":0.10000000000000000001,"b":1.0,"n":1}'));
    await trivet.updateOnce(once, [key], ([value]) => ({ values: [{ ...value, n: 2 }] }));
    assert.equal(String(await trivet.getBytes(key)), '{"a":0.10000000000000000001,"b":1.0,"n":2}');
  });

  test('writes nothing after a mistake', async () => {
    const { once, record, key } = newRequest();
    await trivet.put(key, 1);
    for (const bad of [{ prefix: '' }, { prefix: undefined, key: '' }, { key: 0 }, { request: {} }, { body: '' }]) {
      await assert.rejects(trivet.updateOnce({ ...once, ...bad }, [key], never), TypeError);
    }
    await assert.rejects(trivet.updateOnce(once, [key, record], never), /record must not be among/);
    await assert.rejects(trivet.updateOnce({ ...once, key: 'k'.repeat(5000) }, [key], never), TrivetError);
    await assert.rejects(trivet.updateOnce({ ...once, ttl: 0 }, [key], deposit), { code: 'bad_request' });
    const unencodable = [new Set(), NaN, never, '\ud83d'].map((result) => ({ values: [2], result }));
    for (const outcome of [undefined, [2], { values: [] }, { values: [undefined] }, ...unencodable]) {
      await assert.rejects(
        trivet.updateOnce(once, [key], () => outcome),
        TypeError,
      );
    }
    assert.deepEqual(
      (await trivet.getMany([key, record])).map((item) => item?.value),
      [1, undefined],
    );
  });

  test('enqueues and deletes once, together with its record', async () => {
    const { once, record, key } = newRequest();
    const ops = [
      { op: 'delete', key },
      { op: 'enqueue', queue: key, json: 'mail', delay: minute },
    ];
    const checkOut = (more) => (values) => ({ values, result: values[0], ops: [...ops, ...more] });
    await trivet.put(key, 'cart');
    for (const [op, code] of [
      [{ op: 'add', key: `${key}/stock`, delta: -1, min: 0 }, 'out_of_bounds'],
      [{ op: 'delete', prefix: once.prefix }, 'duplicate_key'],
    ]) {
      await assert.rejects(trivet.updateOnce(once, [key], checkOut([op])), { code });
    }
    await assert.rejects(
      trivet.updateOnce(once, [key], (values) => ({ values, ops: ops[0] })),
      /must be an array/,
    );
    assert.deepEqual((await trivet.getMany([key, record])).map(Boolean), [true, false]);
    const results = await Promise.all([trivet, other].map((client) => client.updateOnce(once, [key], checkOut([]))));
    assert.deepEqual([results, await trivet.get(key)], [['cart', 'cart'], undefined]);
    assert.equal((await trivet.request('GET', `/v1/queues/${key}`)).delayed, 1);
  });

  test('takes up to 511 keys', async () => {
    const { once, key } = newRequest();
    const keys = Array.from({ length: 512 }, (_, i) => `${key}/${i}`);
    await assert.rejects(trivet.updateOnce(once, keys, never), TrivetError);
    assert.equal(await trivet.updateOnce(once, keys.slice(1), (values) => ({ values: values.fill(1), result: 7 })), 7);
  });

  test('lets a former owner replay, but not write', async () => {
    const { once, key } = newRequest();
    const { guard, leave } = await ownership();
    const next = { ...once, key: 'b' };
    await trivet.updateOnce(once, [key], deposit, { guard });
    await leave();
    assert.deepEqual(await trivet.updateOnce(once, [key], never, { guard }), { balance: 5 });
    await assert.rejects(trivet.updateOnce(next, [key], deposit, { guard }), { code: 'guard_failed' });
    assert.deepEqual(await other.updateOnce(next, [key], deposit), { balance: 10 });
  });

  test('returns the result of a duplicate that committed before its guard failed', async () => {
    const { once, key } = newRequest();
    const { guard, leave } = await ownership();
    const result = await trivet.updateOnce(
      once,
      [key],
      async () => {
        await leave();
        await other.updateOnce(once, [key], deposit);
        return { values: [100], result: 'too late' };
      },
      { guard },
    );
    assert.deepEqual([result, (await trivet.get(key)).value], [{ balance: 5 }, 5]);
  });

  test('does not report a failed guard if it cannot read the record afterwards', async (t) => {
    const { once, key } = newRequest();
    const { guard, leave } = await ownership();
    const { send } = Api.prototype;
    await leave();
    await assert.rejects(
      trivet.updateOnce(
        once,
        [key],
        (values) => {
          t.mock.method(Api.prototype, 'send', async function (method, path, options) {
            if (options.repeatable) throw new TrivetError({ code: 'unavailable' });
            return send.call(this, method, path, options);
          });
          return deposit(values);
        },
        { guard },
      ),
      { code: 'unavailable' },
    );
  });
});

describe('a Trivet-Owner header as the guard', { timeout: 120_000 }, () => {
  const writes = [
    (key, options) => trivet.put(key, {}, { ...options, ttl: 60 * minute }),
    (key, options) => trivet.patch(key, { a: 1 }, options),
    (key, options) => trivet.touch(key, options),
    (key, options) => trivet.update(key, () => 1, options),
    (key, options) => trivet.updateMany([key], () => [2], options),
    (key, options) => trivet.updateOnce({ prefix: key, key: randomUUID() }, [key], deposit, options),
    (key, options) => trivet.add(key, 1, options),
    (key, options) => trivet.txn({ then: [{ op: 'put', key, json: 1 }] }, options),
    (key, options) => trivet.request('PUT', `/v1/kv/${key}`, { ...options, body: 1 }),
    (key, options) => trivet.enqueue(key, 1, options),
    (key, options) => trivet.delete(key, options),
  ];

  test('admits every write of the owner, and none of a former owner', async () => {
    const key = randomUUID();
    const { guard, leave } = await ownership();
    for (const write of writes) await write(key, { guard });
    await leave();
    for (const write of writes) await assert.rejects(write(key, { guard }), { code: 'guard_failed' });
  });

  test('is refused if it is malformed', async () => {
    const key = randomUUID();
    const refusal = { code: 'bad_request', outcome: 'not_applied', message: /Trivet-Owner/ };
    for (const write of writes) {
      for (const guard of ['p/0=1\r\nif-match: "1"', 'p/0=1\n', 'p/0=1\0', 'é/0=1', 'name', 'p/0=x', ' ']) {
        await assert.rejects(write(key, { guard }), refusal);
      }
      await assert.rejects(write(key, { guard: ['p/0=1'] }), /a guard must be/);
    }
    assert.equal(await trivet.get(key), undefined);
  });
});

describe("the caller's idempotency key", { timeout: 120_000 }, () => {
  const writes = [
    (client, key, options) => client.put(key, {}, { ...options, ifRevision: 0, ttl: 60 * minute }),
    (client, key, options) => client.patch(key, { a: 1 }, options),
    async (client, key, options) => (await client.touch(key, { ...options, ttl: 90 * minute })).value,
    (client, key, options) => client.delete(key, options),
    (client, key, options) => client.add(key, 1, options),
    (client, key, options) =>
      client.txn(
        {
          then: [
            { op: 'add', key, delta: 1 },
            { op: 'get', key },
          ],
        },
        options,
      ),
    (client, key, options) => client.enqueue(key, 1, { ...options, delay: minute }),
  ];

  test('replays each write to its former owner and to another client, and fits no other write', async () => {
    const key = randomUUID();
    const { guard, leave } = await ownership();
    const results = [];
    const all = async (client, options) => {
      const got = [];
      for (const [i, write] of writes.entries())
        got.push(await write(client, key, { ...options, idempotencyKey: key + i }));
      return JSON.stringify(got, (name, value) => (name === 'remaining_ms' ? undefined : value));
    };
    results.push(await all(trivet, { guard }));
    await leave();
    results.push(await all(trivet, { guard }), await all(other, {}));
    assert.deepEqual(results.slice(1), [results[0], results[0]]);
    assert.equal((await trivet.get(key)).value, 2);
    await assert.rejects(other.add(key, 7, { idempotencyKey: key + 0 }), { code: 'idempotency_key_reused' });
  });

  test('stays unused after a failed ownership guard', async () => {
    const key = randomUUID();
    const { guard, leave } = await ownership();
    await leave();
    const refusal = { code: 'guard_failed', outcome: 'not_applied' };
    await assert.rejects(trivet.add(key, 1, { guard, idempotencyKey: key }), refusal);
    assert.equal((await other.add(key, 1, { idempotencyKey: key })).value, 1);
  });

  test('may be absent, but not malformed, and not on an update', async () => {
    const key = randomUUID();
    for (const write of writes) {
      for (const idempotencyKey of [' ', 'a b', 'a\n', 'a\r\nif-match: "1"', 'é', 'k'.repeat(129)]) {
        await assert.rejects(write(trivet, key, { idempotencyKey }), { code: 'bad_request', message: /1 to 128/ });
      }
      await assert.rejects(write(trivet, key, { idempotencyKey: 0 }), /must be a string/);
    }
    await assert.rejects(trivet.update(key, never, { idempotencyKey: 'a' }), /unknown field/);
    for (const idempotencyKey of [undefined, null, '', '']) await trivet.add(key, 1, { idempotencyKey });
    assert.equal((await trivet.get(key)).value, 4);
  });
});
