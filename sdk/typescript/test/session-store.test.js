// The session store, called directly. These tests need the same member as client.test.js.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { after, describe, test } from 'node:test';
import { promisify } from 'node:util';
import { RateLimitStore, SessionStore } from '../src/express.js';
import { Trivet, TrivetError } from '../src/index.js';
import { digest } from '../src/store-key.js';
import { Transport } from '../src/transport.js';
import { setQuota } from './site.js';

const trivet = new Trivet({ timeout: 60_000 });
after(() => trivet.close());
process.removeAllListeners('warning'); // these tests cause many failures

const ann = { cookie: {}, user: 'ann' };

/** @type {(t: import('node:test').TestContext, options?: {prefix?: string}) => object} */
function open(t, { prefix = `${randomUUID()}/`, ...options } = {}) {
  const calls = [];
  const client = new Trivet({ timeout: 60_000, onCall: (call) => calls.push(call), ...options });
  t.after(() => client.close());
  return { store: new SessionStore(client, { prefix, owner: (data) => data.user }), client, calls, prefix };
}

describe('the session store', { timeout: 120_000 }, () => {
  test('lists, counts and clears its sessions, and nothing else', async (t) => {
    const { store, prefix } = open(t);
    const ids = ['a/b', '#c', 'x'.repeat(300), '\ud83d', ...Array.from({ length: 1100 }, (_, i) => `s${i}`)];
    await Promise.all(ids.map((id) => store.set(id, { ...ann })));
    await trivet.put(`${prefix}other`, { data: 'not a session' });
    assert.deepEqual([await store.get('a/b'), await store.get('missing')], [ann, null]);
    assert.deepEqual((await store.ids()).sort(), ids.sort());
    assert.deepEqual((await store.all()).at(-1), { ...ann, id: 's999' });
    assert.equal(await new Promise((resolve) => store.length((_, length) => resolve(length))), ids.length);
    await store.clear();
    assert.equal(await store.length(), 0);
    assert.ok(await trivet.get(`${prefix}other`));
  });

  test('reads and lists more sessions than fit in a response', async (t) => {
    const { store } = open(t);
    const ids = [...'0123456789'];
    await Promise.all(ids.map((id) => store.set(id, { ...ann, cart: id.repeat(1e6) })));
    assert.deepEqual(await Promise.all(ids.map(async (id) => (await store.get(id)).cart[0])), ids);
    assert.deepEqual(await store.ids(), ids);
    await store.clear();
  });

  test('cannot reach the sessions of a store whose prefix overlaps', async (t) => {
    for (const extension of ['staff/', 'staff:', '2']) {
      const { store: outer, prefix } = open(t);
      const { store: inner } = open(t, { prefix: prefix + extension });
      const directions = [
        { own: inner, id: 'a', other: outer, alias: `${extension}a` },
        { own: outer, id: `${extension}b`, other: inner, alias: 'b' },
      ];
      for (const { own, id, other, alias } of directions) {
        await own.set(id, { ...ann });
        assert.deepEqual([await other.get(alias), await other.ids()], [null, []]);
        await other.set(alias, { cookie: {}, user: 'bob' });
        await other.destroy(alias);
        await other.destroyAllOf('ann');
        await other.clear();
        assert.deepEqual(await own.get(id), ann);
        await own.destroyAllOf('ann');
        assert.equal(await own.get(id), null);
      }
    }
  });

  test('reads and ends a session whose document names no store', async (t) => {
    const { store, prefix } = open(t);
    for (const id of ['a', 'b/c']) {
      await trivet.put(prefix + id, { owner: digest('ann'), data: JSON.stringify(ann) });
      assert.deepEqual(await store.get(id), ann);
      await store.destroyAllOf('ann');
      assert.equal(await store.get(id), null);
    }
  });

  /** Stores five sessions of ann, in each form that a release writes, and other data. */
  async function fill(store, prefix) {
    const old = (id, data, owner) =>
      trivet.put(prefix + id, { trivet_prefix: prefix, owner, data: JSON.stringify({ cookie: {}, ...data }) });
    await Promise.all([
      trivet.put(`${prefix}number`, { data: '7' }),
      old('recorded', ann, digest('ann')),
      old('old passport', { passport: { user: 'ann' } }),
      old('kept 1', { views: 'ann', passport: { user: { id: {} } } }),
      new SessionStore(trivet, { prefix }).set('before the option', { ...ann }),
      store.set('passport', { cookie: {}, passport: { user: { id: 'ann' } } }),
      store.set('new', { ...ann }),
      store.set('kept 2', { cookie: {}, user: 'bob', friend: 'ann' }),
      store.set('kept 3', { cookie: {}, views: 'ann', passport: { user: Object.create(null) } }),
    ]);
  }

  async function assertLogsOut(store) {
    assert.deepEqual([await store.destroyAllOf('ann'), await store.destroyAllOf('ann')], [5, 0]);
    assert.deepEqual(await store.ids(), ['kept 1', 'kept 2', 'kept 3']);
  }

  test('logs a user out of the sessions of every release', async (t) => {
    const { store, prefix } = open(t);
    await trivet.put(`${prefix}text`, Buffer.from('not JSON'));
    await fill(store, prefix);
    await assertLogsOut(store);
  });

  test('logs a user out by the present owner function, whichever one saved the session', async (t) => {
    const { store, prefix } = open(t);
    const save = (id, owner, data) => new SessionStore(trivet, { prefix, owner }).set(id, { ...ann, ...data });
    const record = (id, owner, data) => trivet.put(prefix + id, { owner, data: JSON.stringify({ ...ann, ...data }) });
    await Promise.all([
      save('another field', (data) => data.email, { email: 'ann@example.com' }),
      save('a misspelled field', (data) => data.userId),
      save('kept 1', (data) => data.friend, { user: 'bob', friend: 'ann' }),
      record('recorded for another user', digest('ann@example.com')),
      record('recorded as anonymous', ''),
      record('kept 2', digest('ann'), { user: 'bob' }),
    ]);
    assert.equal(await store.destroyAllOf('ann'), 4);
    assert.deepEqual(await store.ids(), ['kept 1', 'kept 2']);
  });

  test("reports an owner function that fails, after it has ended the user's other sessions", async (t) => {
    const { store, prefix } = open(t);
    await Promise.all([store.set('a', { cookie: {} }), store.set('b', { cookie: {}, account: { id: 7 } })]);
    const destroyAllOf = (owner) => new SessionStore(trivet, { prefix, owner }).destroyAllOf(7);
    await assert.rejects(
      destroyAllOf(async (data) => data.account?.id),
      /not an object or a promise/,
    );
    await assert.rejects(
      destroyAllOf((data) => data.account.id),
      /reading 'id'/,
    );
    assert.deepEqual(await store.ids(), ['a']);
  });

  test('logs a user out with no permission beyond its prefix, and with a full quota', async (t) => {
    const prefix = `${randomUUID()}/`;
    const grant = { name: 'web', rules: [{ keys: prefix, right: 'write' }] };
    const { token } = await trivet.request('POST', '/v1/tokens', { body: grant, repeatable: true });
    const { store } = open(t, { prefix, token });
    await fill(store, prefix);
    await setQuota(trivet, prefix, 1);
    await assertLogsOut(store);
  });

  test('applies the writes of a session in the order of their calls', async (t) => {
    const { store, client, prefix } = open(t);
    const other = new SessionStore(client, { prefix });
    const cookie = (hours) => ({ originalMaxAge: hours * 3_600_000 });
    await store.set('a', { cookie: cookie(1) });
    const loaded = await store.get('a');
    const { send } = Transport.prototype;
    const steps = [];
    t.mock.method(Transport.prototype, 'send', async function (call) {
      if (call.write) steps.push('sent');
      const response = await send.call(this, call);
      if (call.write) steps.push('applied');
      return response;
    });
    const writes = [
      store.set('a', Object.assign(loaded, { n: 1, large: 'x'.repeat(500_000) })),
      store.touch('a', { cookie: cookie(2) }),
      other.set('a', Object.assign(loaded, { n: 2, large: '', cookie: cookie(3) })),
    ];
    loaded.n = 3;
    await Promise.all(writes);
    assert.equal(steps.join(), 'sent,applied,sent,applied,sent,applied');
    const { remaining } = await trivet.get(`${prefix}a`);
    assert.deepEqual([(await store.get('a')).n, Math.round(remaining / 3_600_000)], [2, 3]);

    const created = { ...ann };
    await Promise.all([store.set('b', created), store.destroy('b'), store.set('b', created)]);
    await Promise.all([store.destroy('a'), store.set('a', { ...ann })]);
    assert.deepEqual([await store.get('a'), await store.get('b')], [ann, null]);
  });

  test('needs few requests for many concurrent saves and renewals of a session', async (t) => {
    for (const methods of [['set'], ['touch'], ['set', 'touch']]) {
      const { store, prefix, calls } = open(t);
      await store.set('a', { cookie: { originalMaxAge: 60_000 } });
      const loaded = await Promise.all(Array.from({ length: 30 }, () => store.get('a')));
      const change = (data, n) => Object.assign(data, { n, cookie: { originalMaxAge: 2 ** (n % 5) * 3_600_000 } });
      calls.length = 0;
      await Promise.all(loaded.map((data, n) => store[methods[n % methods.length]]('a', change(data, n))));
      assert.ok(calls.length <= 5, `${methods} took ${calls.length} calls`);
      const { remaining } = await trivet.get(`${prefix}a`);
      const last = loaded.findLastIndex((_, n) => methods[n % methods.length] === 'set');
      assert.deepEqual([(await store.get('a')).n ?? -1, Math.round(remaining / 3_600_000)], [last, 16]);
    }
  });

  test('skips no waiting write for a later one that is refused or does nothing', async (t) => {
    const { store, prefix } = open(t);
    await store.set('a', { cookie: { originalMaxAge: 60_000 } });
    const loaded = await Promise.all(Array.from({ length: 5 }, () => store.get('a')));
    const results = await Promise.allSettled([
      store.set('a', Object.assign(loaded[0], { n: 0 })),
      store.set('a', Object.assign(loaded[1], { n: 1 })),
      store.set('a', Object.assign(loaded[2], { n: 'x'.repeat(2 ** 21) })),
      store.touch('a', Object.assign(loaded[3], { cookie: { originalMaxAge: 3_600_000 } })),
      store.touch('a', loaded[4]),
    ]);
    const codes = results.map(({ reason }) => reason?.code);
    // If the member stalls, the client repeats the large save, and cannot tell that every attempt was refused.
    const [code, n] = results[2].reason.outcome === 'unknown' ? ['too_large', 0] : [undefined, 1];
    assert.deepEqual(codes, [undefined, code, 'too_large', undefined, undefined]);
    assert.deepEqual([(await store.get('a')).n, (await trivet.get(`${prefix}a`)).remaining > 60_000], [n, true]);
  });

  test('sends no older save after one that may have been applied', async (t) => {
    for (const code of ['unavailable', 'quota_exceeded']) {
      const { store } = open(t);
      await store.set('a', { ...ann });
      const loaded = await Promise.all([0, 1, 2].map(() => store.get('a')));
      const saves = loaded.map((data, n) => store.set('a', Object.assign(data, { n })));
      const { send } = Transport.prototype;
      const lost = t.mock.method(Transport.prototype, 'send', async function (call) {
        await send.call(this, call);
        throw new TrivetError({ code, outcome: 'unknown' });
      }).mock;
      await Promise.allSettled(saves);
      lost.restore();
      assert.equal((await store.get('a')).n, 2, code);
    }
  });

  test('can be promisified without a warning', async (t) => {
    const { store } = open(t);
    const warning = t.mock.method(process, 'emitWarning').mock;
    await promisify(store.set).call(store, 'a', { ...ann });
    assert.deepEqual([await promisify(store.get).call(store, 'a'), warning.callCount()], [ann, 0]);
  });

  test('counts the wait for an earlier write toward the timeout', async (t) => {
    const { store } = open(t);
    const first = store.set('a', { ...ann });
    const waiting = [store.touch('a', { ...ann }), store.destroy('a')];
    const { send } = Transport.prototype;
    const real = performance.now.bind(performance);
    let skipped = 0;
    const left = [];
    t.mock.method(performance, 'now', () => real() + skipped);
    t.mock.method(Transport.prototype, 'send', async function (call) {
      if (skipped) left.push(call.deadline - performance.now());
      const response = await send.call(this, call);
      if (call.path !== '/v1/sessions') skipped = 30_000;
      return response;
    });
    await Promise.all([first, ...waiting]);
    assert.ok(left.length >= 2 && left.every((ms) => ms < 45_000), String(left));
  });

  test('gives sessions and windows an end that no outage postpones', async (t) => {
    const { store, prefix } = open(t);
    await Promise.all(['saved', 'renewed'].map((id) => store.set(id, { ...ann })));
    await store.touch('renewed', { cookie: { originalMaxAge: 60_000 } });
    const limits = new RateLimitStore(trivet, { prefix });
    await limits.increment('window');
    await limits.increment('window');
    const { items } = await trivet.request('GET', '/v1/kv', { query: { prefix } });
    const leases = await Promise.all(items.map(({ lease }) => trivet.request('GET', `/v1/leases/${lease}`)));
    assert.deepEqual(
      leases.map((lease) => 'deadline' in lease),
      [true, true, true],
    );
  });

  test('keeps a session although the clock is frozen in the past', async (t) => {
    const { store, prefix } = open(t);
    t.mock.timers.enable({ apis: ['Date'], now: Date.UTC(2020, 0) });
    await store.set('a', { cookie: { expires: new Date(Date.now() + 3_600_000) } });
    assert.equal(Math.round((await trivet.get(`${prefix}a`)).remaining / 600_000), 6);
    await store.set('a', { cookie: { expires: new Date(Date.now() - 1) } });
    assert.equal(await store.get('a'), null);
  });

  test('renews a session that has a fixed end, and then writes no more revisions', async (t) => {
    const { store, prefix } = open(t);
    await trivet.put(`${prefix}a`, { data: JSON.stringify(ann) }, { expiresAt: new Date(Date.now() + 600_000) });
    await store.touch('a', await store.get('a'));
    const renewed = await trivet.get(`${prefix}a`);
    assert.ok(renewed.remaining > 80_000_000);
    await store.touch('a', { cookie: { originalMaxAge: 600_000 } });
    const shortened = await trivet.get(`${prefix}a`);
    assert.deepEqual([shortened.modRevision, shortened.remaining < 700_000], [renewed.modRevision, true]);
  });

  test('renews a session without undoing a save or a logout', async (t) => {
    const { store, prefix, calls } = open(t);
    const ids = ['unchanged', 'saved', 'ended'];
    await Promise.all(ids.map((id) => store.set(id, { ...ann, cookie: { originalMaxAge: 60_000 } })));
    const loaded = await Promise.all(ids.map((id) => store.get(id)));
    await store.set('saved', { user: 'bob', cookie: { originalMaxAge: 60_000 } });
    await store.destroy('ended');
    for (const data of loaded) data.cookie.originalMaxAge = 3_600_000;
    calls.length = 0;
    await store.touch('unchanged', loaded[0]);
    assert.equal(calls.length, 1);
    await Promise.all([store.touch('saved', loaded[1]), store.touch('ended', loaded[2])]);
    assert.deepEqual(await Promise.all(ids.map(async (id) => (await store.get(id))?.user)), ['ann', 'bob', undefined]);
    assert.ok((await trivet.get(`${prefix}saved`)).remaining > 60_000);
  });

  test('lets a read see the write before it, as after a redirect', async (t) => {
    const { store } = open(t);
    for (let n = 0; n < 10; n++) {
      store.set('a', { cookie: {}, n });
      assert.equal((await store.get('a'))?.n, n);
    }
    store.destroy('a');
    assert.equal(await store.get('a'), null);
  });

  test('sends concurrent writes of different sessions in one request', async (t) => {
    const { store } = open(t);
    const sent = t.mock.method(Transport.prototype, 'send').mock;
    await Promise.all(['a', 'b'].map((id) => store.set(id, { ...ann })));
    const ids = ['a', 'b', 'a'];
    const loaded = await Promise.all(ids.map((id) => store.get(id)));
    await Promise.all(ids.map((id, n) => store.set(id, Object.assign(loaded[n], { n }))));
    assert.equal(sent.calls.filter((call) => call.arguments[0].path !== '/v1/sessions').length, 4);
    assert.deepEqual([(await store.get('a')).n, (await store.get('b')).n], [2, 1]);
  });

  test("keeps one session's failure from the writes beside it", async (t) => {
    const { store, prefix } = open(t);
    await setQuota(trivet, prefix, 5000);
    await store.set('ended', { ...ann });
    const results = await Promise.allSettled([
      store.set('fits', { ...ann }),
      store.set('beyond the quota', { ...ann, cart: 'x'.repeat(10_000) }),
      store.destroy('ended'),
      store.set('too large', { ...ann, cart: 'x'.repeat(2 ** 21) }),
    ]);
    const codes = results.map(({ reason }) => reason?.code);
    assert.deepEqual(codes, [undefined, 'quota_exceeded', undefined, 'too_large']);
    assert.deepEqual(await store.ids(), ['fits']);
  });

  test("keeps one session's refusal from the writes beside it, even if an attempt went unanswered", async (t) => {
    const { store, prefix } = open(t);
    await setQuota(trivet, prefix, 5000);
    const { send } = Transport.prototype;
    t.mock.method(Transport.prototype, 'send', function (call) {
      return send
        .call(this, call)
        .catch(({ problem }) => Promise.reject(new TrivetError({ ...problem, outcome: 'unknown' })));
    });
    const saves = [store.set('fits', { ...ann }), store.set('beyond the quota', { ...ann, cart: 'x'.repeat(10_000) })];
    const codes = (await Promise.allSettled(saves)).map(({ reason }) => reason?.code);
    assert.deepEqual([codes, await store.ids()], [[undefined, 'quota_exceeded'], ['fits']]);
  });

  test("does not undo a logout when another session's write is refused", async (t) => {
    const { store, prefix } = open(t);
    await setQuota(trivet, prefix, 5000);
    const large = { ...ann, cart: 'x'.repeat(10_000) };
    await Promise.allSettled([store.set('a', { ...ann }), store.set('b', large), store.destroy('a')]);
    assert.equal(await store.get('a'), null);
  });

  test("does not undo a later save when another session's write is refused", async (t) => {
    const { store, prefix } = open(t);
    await setQuota(trivet, prefix, 5000);
    const large = { ...ann, cart: 'x'.repeat(10_000) };
    await Promise.allSettled([store.set('a', { ...ann, n: 1 }), store.set('b', large), store.set('a', ann)]);
    assert.deepEqual(await store.get('a'), ann);

    const saves = [store.set('a', { ...ann, n: 2 }), store.set('b', large), store.set('a', { ...large })];
    const codes = (await Promise.allSettled(saves)).map(({ reason }) => reason?.code);
    assert.deepEqual(codes, [undefined, 'quota_exceeded', 'quota_exceeded']);
    assert.equal((await store.get('a')).n, 2);
  });

  test('reports each kind of call to the hook by its name', async (t) => {
    const { store, calls } = open(t);
    await store.set('a', { ...ann });
    await Promise.all([store.touch('a', ann), store.destroy('b')]);
    assert.deepEqual(calls.map(({ op }) => op).sort(), ['delete', 'touch', 'txn']);
  });

  test('calls the methods of a wrapper, a proxy or a mock of the client', async (t) => {
    const names = ['txn', 'get', 'delete'];
    const wrappers = [
      (methods) => methods,
      (methods) => new Proxy(trivet, { get: (target, name) => methods[name] ?? target[name].bind(target) }),
      (methods) => Object.assign(open(t).client, methods),
    ];
    for (const wrap of wrappers) {
      const methods = Object.fromEntries(names.map((name) => [name, t.mock.fn(trivet[name].bind(trivet))]));
      const store = new SessionStore(wrap(methods), { prefix: `${randomUUID()}/`, owner: (data) => data.user });
      await Promise.all(['a', 'b'].map((id) => store.set(id, { ...ann })));
      const loaded = await store.get('a');
      await store.touch('a', { ...ann });
      await store.destroy('a');
      await store.set('a', loaded);
      assert.deepEqual(await Promise.all([store.get('a'), store.get('b')]), [null, ann]);
      await store.destroyAllOf('ann');
      assert.equal(await store.length(), 0);
      for (const name of names) assert.ok(methods[name].mock.callCount() > 0, name);
    }
  });

  test('calls a method that was replaced on the prototype', async (t) => {
    const get = t.mock.method(Trivet.prototype, 'get');
    await open(t).store.get('a');
    assert.equal(get.mock.callCount(), 1);
  });

  test("cannot reach another store's sessions through a wrapped client", async (t) => {
    const { store: outer, client, prefix } = open(t);
    t.mock.method(client, 'get');
    await open(t, { prefix: `${prefix}staff/` }).store.set('a', { ...ann });
    const before = await trivet.get(`${prefix}staff/a`);
    assert.equal(await outer.get('staff/a'), null);
    for (const method of ['touch', 'set', 'destroy']) {
      await outer[method]('staff/a', method === 'destroy' ? undefined : { cookie: { originalMaxAge: 60_000 } });
      const item = await trivet.get(`${prefix}staff/a`);
      assert.deepEqual(item?.value, before.value, method);
      assert.ok(item.remaining > 3_600_000, method);
    }
  });

  test('finishes its writes when the client closes', async (t) => {
    const { store, client, prefix } = open(t);
    await Promise.all([store.set('a', { ...ann }), store.set('b', { ...ann }), store.destroy('b'), client.close()]);
    assert.ok(await trivet.get(`${prefix}a`));
    assert.equal(await trivet.get(`${prefix}b`), undefined);
  });
});

test('the rate limit store keeps a window below a second', async () => {
  const store = new RateLimitStore(trivet, { prefix: `${randomUUID()}/` });
  store.init({ windowMs: 500 });
  const { resetTime } = await store.increment('a');
  assert.ok(resetTime.getTime() <= Date.now() + 500);
});

test("the rate limit store counts although its host's clock is behind", async (t) => {
  const store = new RateLimitStore(trivet, { prefix: `${randomUUID()}/` });
  const { now } = Date;
  t.mock.method(Date, 'now', () => now() - 3_600_000);
  await store.increment('a');
  assert.equal((await store.increment('a')).totalHits, 2);
});
