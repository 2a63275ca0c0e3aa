// The session store, called directly. These tests need the same member as client.test.js.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { after, describe, test } from 'node:test';
import { inspect } from 'node:util';
import express from 'express';
import { environment } from '../src/config.js';
import { RateLimitStore, SessionStore } from '../src/express.js';
import { Trivet, TrivetError } from '../src/index.js';
import { digest } from '../src/store-key.js';
import { Transport } from '../src/transport.js';
import { listen, setQuota } from './site.js';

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

  test('warns of a logout everywhere only if no session has an owner', async (t) => {
    const warnings = t.mock.method(process, 'emitWarning', () => {}).mock;
    const { store } = open(t);
    await store.set('a', { ...ann });
    await store.set('b', { cookie: {}, passport: { user: 'bob' } });
    await store.destroyAllOf('nobody');
    await store.destroyAllOf('ann');
    assert.equal(warnings.callCount(), 0);
    await store.destroyAllOf('bob');
    assert.match(warnings.calls[0].arguments[0], /check the option owner/);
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

  test('sends concurrent writes in one request, in which the last of a session wins', async (t) => {
    const { store, calls } = open(t);
    await Promise.all(['a', 'b'].map((id) => store.set(id, { ...ann })));
    const ids = ['a', 'b', 'a'];
    const loaded = await Promise.all(ids.map((id) => store.get(id)));
    await Promise.all(ids.map((id, n) => store.set(id, Object.assign(loaded[n], { n }))));
    assert.equal(calls.length, 3);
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
    await Promise.all([store.get('a'), store.set('b', { ...ann }), store.touch('c', ann), store.destroy('d')]);
    assert.deepEqual(calls.map(({ op }) => op).sort(), ['delete', 'get', 'touch', 'txn']);
  });

  test('calls the methods of a wrapper, a proxy or a mock of the client', async (t) => {
    const names = ['txn', 'get', 'getMany', 'touch', 'delete', 'createIndex', 'queryPage'];
    const wrappers = [
      (methods) => methods,
      (methods) => new Proxy(trivet, { get: (target, name) => methods[name] ?? target[name].bind(target) }),
      (methods) => Object.assign(open(t).client, methods),
    ];
    for (const wrap of wrappers) {
      const methods = Object.fromEntries(names.map((name) => [name, t.mock.fn(trivet[name].bind(trivet))]));
      const index = randomUUID();
      const store = new SessionStore(wrap(methods), { prefix: `${index}/`, owner: (data) => data.user });
      await Promise.all(['a', 'b'].map((id) => store.set(id, { ...ann })));
      const loaded = await store.get('a');
      await store.touch('a', { ...ann });
      await store.destroy('a');
      await store.set('a', loaded);
      assert.deepEqual(await Promise.all([store.get('a'), store.get('b')]), [null, ann]);
      await store.destroyAllOf('ann');
      await trivet.request('DELETE', `/v1/indexes/${index}`);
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

  test('names the token and the index in a permission error', async (t) => {
    const body = { name: 'web-shop', rules: [{ keys: 'shop/', right: 'write' }] };
    const { token } = await trivet.request('POST', '/v1/tokens', { body, repeatable: true });
    const { store } = open(t, { token, prefix: 'shop/sessions/' });
    await assert.rejects(store.destroyAllOf('ann'), /\("web-shop"\) lacks: write for the index "shop-sessions"/);
  });

  test('finishes its writes when the client closes', async (t) => {
    const { store, client, prefix } = open(t);
    await Promise.all([store.set('a', { ...ann }), client.close()]);
    assert.ok(await trivet.get(`${prefix}a`));
  });

  test('has no session ID in an error, a warning, a hook or a URL', async (t) => {
    const id = 'the-secret-id';
    const seen = [];
    const record = (warning) => seen.push(warning);
    process.on('warning', record);
    t.after(() => process.off('warning', record));
    const fails = (result, code) => assert.rejects(result, (error) => seen.push(error) && error.code === code);

    const echo = (req, res) => {
      seen.push(req.url);
      req.pipe(res.status(403));
    };
    const proxy = (await (await listen(t, express().use(echo)))('/')).url;
    const rules = [{ keys: 'elsewhere/', right: 'write' }];
    const { token } = await trivet.request('POST', '/v1/tokens', {
      body: { name: 'elsewhere', rules },
      repeatable: true,
    });
    const broken = {
      permission_denied: open(t, { token }),
      bad_response: open(t, { endpoints: proxy, [environment]: {} }),
      unavailable: open(t, { timeout: 0.001 }),
      closed: open(t),
    };
    await broken.closed.client.close();
    for (const [code, { store, calls }] of Object.entries(broken)) {
      const results = [store.get(id), store.set(id, ann), store.touch(id, ann), store.destroy(id), store.clear()];
      await Promise.all(results.map((result) => fails(result, code)));
      seen.push(calls);
    }

    const { store, prefix, calls } = open(t);
    await store.set(id, { ...ann });
    await fails(store.set(id, { ...ann, cart: 'x'.repeat(2 ** 21) }), 'too_large');
    await setQuota(trivet, prefix, 1);
    await fails(store.set(id, { ...ann, cart: 'mug' }), 'quota_exceeded');
    await setQuota(trivet, prefix, 1, { indexes: true });
    await fails(store.destroyAllOf('ann'), 'index_not_ready');
    assert.doesNotMatch(inspect([seen, calls], { depth: null, maxArrayLength: null }), /the-secret/);
  });
});

test('the rate limit store warns of a window that it lengthens', async () => {
  new RateLimitStore(trivet).init({ windowMs: 500 });
  assert.match(String(await once(process, 'warning')), /500 lasts a second/);
});
