// Transactions, and the updates that build on them. These tests need the same member as client.test.js.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { after, test } from 'node:test';
import { conflictPause, Yields } from '../src/fairness.js';
import { Trivet } from '../src/index.js';

const trivet = new Trivet({ timeout: 60_000 });
const rival = new Trivet({ timeout: 60_000 });
after(() => Promise.all([trivet.close(), rival.close()]));
const valuesOf = async (keys) => (await trivet.getMany(keys)).map((item) => item?.value);
const newKeys = (prefix = randomUUID()) => [`${prefix}/`, ...['a', 'b', 'c'].map((name) => `${prefix}/${name}`)];

test('a value that is changed in place changes neither an earlier put nor a later get', async () => {
  const [, a] = newKeys();
  const seen = await trivet.transaction(async (tx) => {
    const value = { n: 1 };
    tx.put(a, value);
    value.n++;
    (await tx.get(a)).value.n++;
    return (await tx.get(a)).value;
  });
  assert.deepEqual([seen, await valuesOf([a])], [{ n: 1 }, [{ n: 1 }]]);
});

test('a write that follows a read after the function has returned prevents the commit', async () => {
  const [, a, b] = newKeys();
  const body = (tx) => {
    tx.put(a, 1);
    const late = tx.get(b).then(() => tx.put(b, 1));
    late.catch(() => {});
  };
  await assert.rejects(trivet.transaction(body), /await each of its/);
  assert.deepEqual(await valuesOf([a, b]), [undefined, undefined]);
});

test('a read that is not awaited prevents the commit, even if it has finished', async () => {
  const [prefix, a, b] = newKeys();
  const exists = async (tx) => Boolean(await tx.get(b));
  for (const mistake of [
    (tx) => void tx.get(b),
    (tx) => void tx.getMany([b]),
    (tx) => void tx.list(`${prefix}b`).next(),
    (tx) => void exists(tx),
    async (tx) => (await tx.list(`${prefix}b`)).length,
    (tx) => void tx.query(randomUUID()),
    async (tx) => {
      tx.get(b);
      await tx.get(b);
      await trivet.get(b);
    },
  ]) {
    const body = async (tx) => {
      await mistake(tx);
      tx.put(a, 1);
    };
    await assert.rejects(trivet.transaction(body), /not awaited/);
  }
  await assert.rejects(
    trivet.update(a, (_, tx) => (tx.get(a) ? 1 : 2)),
    /not awaited/,
  );
  assert.equal(await trivet.get(a), undefined);
});

test('a read may be awaited in any way, even if it has not finished', async () => {
  const [prefix, a, b, c] = newKeys();
  await trivet.put(c, 1);
  const ways = [
    (tx) => Array.fromAsync(tx.list(`${prefix}b`, { limit: 0 })),
    async (tx) => {
      for await (const item of tx.list(c)) return item;
    },
    (tx) => tx.get(b),
    (tx) => Promise.all([tx.get(b), tx.getMany([c])]),
    (tx) => Promise.allSettled([b, c].map(async (key) => await tx.get(key))),
    (tx) =>
      tx
        .get(b)
        .then(() => tx.get(b))
        .finally(() => {}),
    (tx) => Promise.race([tx.get(b), new Promise(setImmediate)]),
    async (tx) => {
      const early = tx.get(b);
      await tx.get(c);
      await early;
    },
  ];
  for (const way of ways) await trivet.transaction((tx) => (tx.add(a), way(tx)));
  assert.deepEqual(await valuesOf([a]), [ways.length]);
});

test('a function that commits nothing may stop waiting for a read at once', async () => {
  const [, a] = newKeys();
  const validate = () => Promise.reject(new Error('invalid'));
  const body = (tx) => Promise.all([tx.get(a), validate()]).catch((error) => error.message);
  assert.equal(await trivet.transaction(body), 'invalid');
});

test('the writes keep their order if operations are removed from tx.ops', async () => {
  const queue = randomUUID();
  const [one, four, dropped] = [1, 4, 0].map((json) => ({ op: 'enqueue', queue, json }));
  await trivet.transaction((tx) => {
    tx.ops.push(dropped, one, dropped);
    tx.enqueue(queue, 2);
    tx.ops.shift();
    tx.ops.pop();
    tx.enqueue(queue, 3);
    tx.ops.push(four);
    tx.enqueue(queue, 5);
    tx.ops.push(four);
  });
  const { jobs } = await trivet.request('POST', `/v1/queues/${queue}/receive?values=json`, { body: { limit: 10 } });
  assert.deepEqual(
    jobs.map((job) => job.json),
    [1, 2, 3, 4, 5, 4],
  );
});

test('a write stays after the operations that preceded it, if others are inserted before them', async () => {
  const queue = randomUUID();
  const [one, two, three, five] = [1, 2, 3, 5].map((json) => ({ op: 'enqueue', queue, json }));
  await trivet.transaction((tx) => {
    tx.ops.push(three);
    tx.enqueue(queue, 4);
    tx.ops.unshift(one);
    tx.ops.splice(1, 0, two);
    tx.ops.push(five);
    tx.enqueue(queue, 6);
  });
  const { jobs } = await trivet.request('POST', `/v1/queues/${queue}/receive?values=json`, { body: { limit: 10 } });
  assert.deepEqual(
    jobs.map((job) => job.json),
    [1, 2, 3, 4, 5, 6],
  );
});

test('an update can touch its key and return a new value, but not write it twice', async () => {
  const [, a] = newKeys();
  const updateWith = (op) =>
    trivet.update(a, (n, tx) => {
      tx.ops.push({ ...op, key: a });
      return n + 1;
    });
  await trivet.put(a, 1, { ttl: '1h' });
  assert.equal(await updateWith({ op: 'touch' }), 2);
  await assert.rejects(updateWith({ op: 'add', delta: 5 }), /also returned a new value/);
});

test('a get copies every level of a document, also a field named __proto__', async () => {
  const [, a] = newKeys();
  const text = '{"items":[{"n":1}],"__proto__":{"n":1}}';
  await trivet.put(a, Buffer.from(text));
  const seen = await trivet.transaction(async (tx) => {
    const { value } = await tx.get(a);
    value.items[0].n++;
    Object.getOwnPropertyDescriptor(value, '__proto__').value.n++;
    return (await tx.get(a)).value;
  });
  assert.equal(JSON.stringify(seen), text);
});

test('a replay keeps the digits that a double would lose', async () => {
  const [, a, b] = newKeys();
  await trivet.put(a, Buffer.from('{"price":1.10,"sizes":[2.0],"n":9007199254740992}'));
  await trivet.put(b, 2n ** 62n);
  const seen = await trivet.transaction(async (tx) => {
    tx.add(a, 1, { field: '/n' });
    tx.patch(a, { id: 2n ** 70n });
    tx.add(b, 1n);
    const [document, counter] = await tx.getMany([a, b]);
    tx.put(a, document.value);
    return counter.value;
  });
  assert.equal(seen, 2n ** 62n + 1n);
  assert.equal(String(await trivet.getBytes(a)), `{"price":1.10,"sizes":[2.0],"n":9007199254740993,"id":${2n ** 70n}}`);
});

test('a get does not see the writes that are made while it is in flight', async () => {
  const [, a] = newKeys();
  const seen = await trivet.transaction(async (tx) => {
    tx.add(a, 1);
    const early = tx.get(a);
    tx.add(a, 10);
    return [(await early).value, (await tx.get(a)).value];
  });
  assert.deepEqual(seen, [1, 11]);
});

test('a write through the client that starts after the function has returned is not repeated', async () => {
  const [, a, b, c] = newKeys();
  const additions = [];
  const addAfter = async (event, key) => (await event, trivet.add(key, 1));
  const body = async (tx) => {
    assert.equal(await tx.get(a), undefined);
    await rival.put(a, 10); // the addition alone races with the commit
    tx.put(b, 1);
    additions.push(addAfter(new Promise((resolve) => process.nextTick(resolve)), a));
  };
  await assert.rejects(trivet.transaction(body), /must not write it through the client/);
  const committed = Promise.withResolvers();
  await trivet.transaction(async (tx) => (await tx.get(c), additions.push(addAfter(committed.promise, c))));
  committed.resolve();
  await Promise.all(additions);
  assert.deepEqual(await valuesOf([a, b, c]), [11, undefined, 1]);
});

test('a signal ends a transaction whose function hangs', async () => {
  const stop = new AbortController();
  const hang = () => new Promise(() => setImmediate(() => stop.abort()));
  await assert.rejects(trivet.transaction(hang, { signal: stop.signal }), { code: 'aborted' });
});

test('no commit starts just before the deadline', async (t) => {
  const clock = performance.now.bind(performance);
  let skipped = 0;
  t.mock.method(performance, 'now', () => clock() + skipped);
  const [, a] = newKeys();
  const slow = (tx) => (tx.put(a, 1), (skipped = 999_950));
  await assert.rejects(trivet.transaction(slow, { timeout: 1_000_000 }), { code: 'timeout', outcome: 'not_applied' });
});

test('the pages of a listing share the timeout of the transaction', async (t) => {
  const [prefix] = newKeys();
  await Promise.all(Array.from({ length: 1001 }, (_, i) => trivet.put(prefix + i, i)));
  const clock = performance.now.bind(performance);
  let skipped = 0;
  t.mock.method(performance, 'now', () => clock() + skipped);
  const keys = [];
  const slow = async (tx) => {
    for await (const { key } of tx.list(prefix)) if (keys.push(key) === 1000) skipped = 1_000_000;
  };
  await assert.rejects(trivet.transaction(slow, { timeout: 1_000_000 }), { code: 'timeout' });
  assert.equal(keys.length, 1000);
});

test('an update that has lost pauses for at most four rounds, and one that has won yields', async (t) => {
  assert.deepEqual(
    [1, 5, 1000].map((conflicts) => conflictPause(8, conflicts)),
    [2, 32, 32],
  );
  const committed = t.mock.method(Yields.prototype, 'committed');
  const [, a] = newKeys();
  await trivet.update(a, async (n) => (n === undefined && (await rival.put(a, 1)), 2));
  const yields = committed.mock.calls[0].this;
  t.mock.method(performance, 'now', () => 0);
  assert.ok(yields.before([a]) > 0);
  assert.equal(yields.before([`${a}/other`]), 0);
});

test('a transaction does not race the holder of a turn who has made the same read', async () => {
  for (const read of [(tx, key) => tx.get(key), (tx, key) => tx.list(key).next()]) {
    const key = randomUUID();
    const runs = [];
    let late;
    await trivet.transaction(async (tx) => {
      await read(tx, key);
      if (runs.push('holder') === 1) await rival.put(key, 0);
      else {
        late ??= trivet.transaction(async (own) => (await read(own, key), runs.push('late'), own.put(key, 2)));
        for (const other of [1, 2]) await trivet.transaction((own) => read(own, `${key}/${other}`));
      }
      tx.put(key, 1);
    });
    await late;
    assert.deepEqual([runs, await valuesOf([key])], [['holder', 'holder', 'late'], [2]]);
  }
});

test("two updates that conflict at each other's keys do not wait for each other", async (t) => {
  const { setTimeout: later } = globalThis;
  const longestChange = 1000; // after which a turn is passed on, which would end the deadlock
  t.mock.method(globalThis, 'setTimeout', (call, ms, ...rest) =>
    ms === longestChange ? later(call, 600_000, ...rest).unref() : later(call, ms, ...rest),
  );
  const [, a, b] = newKeys();
  const bothHaveRead = Promise.withResolvers();
  let reads = 0;
  const update = (key, other) => {
    let runs = 0;
    const change = async (_, tx) => {
      await tx.get(other);
      if (++reads === 2) bothHaveRead.resolve();
      await bothHaveRead.promise;
      if (++runs === 1) await rival.put(other, 0);
      return 1;
    };
    return trivet.update(key, change, { signal: AbortSignal.timeout(20_000) });
  };
  assert.deepEqual(await Promise.all([update(a, b), update(b, a)]), [1, 1]);
});

test('a slow attempt is repeated after a conflict if the time left suffices for another', async (t) => {
  const clock = performance.now.bind(performance);
  let skipped = 0;
  t.mock.method(performance, 'now', () => clock() + skipped);
  await using client = new Trivet({ timeout: 1_000_000 });
  const update = (key, duration) =>
    client.update(key, async (n) => {
      if (n === undefined) await rival.put(key, 1);
      skipped += duration;
      return (n ?? 0) + 1;
    });
  const [, a, b] = newKeys();
  assert.equal(await update(a, 350_000), 2);
  await assert.rejects(update(b, 480_000), { code: 'precondition_failed', outcome: 'not_applied' });
});
