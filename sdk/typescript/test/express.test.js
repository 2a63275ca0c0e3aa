// The stores, in real Express. These tests need the same member as client.test.js.
import assert from 'node:assert/strict';
import { AsyncLocalStorage } from 'node:async_hooks';
import { randomUUID } from 'node:crypto';
import { EventEmitter, once } from 'node:events';
import { after, describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import express from 'express';
import { rateLimit } from 'express-rate-limit';
import session from 'express-session';
import { RateLimitStore, SessionStore } from '../src/express.js';
import { Trivet } from '../src/index.js';
import { listen } from './site.js';

const hour = 3_600_000;
const trivet = new Trivet({ timeout: 60_000 });
after(() => trivet.close());

/**
 * Starts a site with its own client and prefix.
 * @type {(t: import('node:test').TestContext, options?: Partial<session.SessionOptions>) => Promise<object>}
 */
async function site(t, options) {
  const ops = [];
  const prefix = `${randomUUID()}/`;
  const events = new EventEmitter();
  const client = new Trivet({ timeout: 60_000, onCall: ({ op }) => ops.push(op) });
  const store = new SessionStore(client, { prefix, ttl: '2h', owner: (data) => data.user });
  t.after(() => client.close());
  const get = await listen(
    t,
    express()
      .use(
        session({
          store,
          secret: 'test',
          resave: false,
          saveUninitialized: false,
          cookie: { maxAge: hour },
          ...options,
        }),
      )
      .get('/login/:user', (req, res) => {
        req.session.user = JSON.parse(req.params.user);
        if (req.query.age) req.session.cookie.maxAge = Number(req.query.age);
        res.json(req.sessionID);
      })
      .get('/me', (req, res) => res.json(req.session.user ?? null))
      .get('/logout', (req, res) => {
        req.session.destroy();
        res.end();
      })
      .get('/regenerate', (req, res) => req.session.regenerate(() => res.json((req.session.user = 'new'))))
      .get('/save', (req, res) => req.session.save(() => res.end()))
      .get('/slow/:how', async (req, res) => {
        if (req.params.how === 'reloaded') await new Promise((resolve) => req.session.reload(resolve));
        await new Promise((resolve) => events.emit('running', resolve));
        if (req.params.how !== 'unchanged') req.session.draft = 1;
        res.end();
      }),
  );
  const login = async (user = 'ann', query = '') => {
    const response = await get(`/login/${encodeURIComponent(JSON.stringify(user))}${query}`);
    const id = await response.json();
    return { id, key: prefix + id, cookie: response.headers.get('set-cookie').split(';')[0] };
  };
  return {
    get,
    login,
    store,
    client,
    ops,
    events,
    prefix,
    me: async ({ cookie }) => (await get('/me', cookie)).json(),
  };
}

const hoursLeft = async (key) => Math.round(((await trivet.get(key)).remaining / hour) * 2) / 2;
const gone = async (key) => {
  while (await trivet.get(key)) await sleep(50);
};

describe('the session store', { concurrency: true, timeout: 120_000 }, () => {
  test('ends a session with its cookie', async (t) => {
    const { login, me } = await site(t);
    const untimed = await site(t, { cookie: {} });
    assert.equal(await hoursLeft((await login('ann', `?age=${720 * hour}`)).key), 720);
    assert.equal(await hoursLeft((await untimed.login()).key), 2);
    assert.equal(await me(await login('ann', '?age=-1')), null);
    const short = await login('ann', '?age=1000');
    while (await me(short)) await sleep(50);
  });

  test('ends a session at a logout without a callback, and at a regeneration', async (t) => {
    const { get, login, me } = await site(t);
    for (const path of ['/logout', '/regenerate']) {
      const user = await login();
      assert.deepEqual([await me(user), (await get(path, user.cookie)).status], ['ann', 200]);
      await gone(user.key);
    }
  });

  test('lets no running request bring a session back', async (t) => {
    const { get, login, me, events } = await site(t, { rolling: true, resave: true });
    for (const how of ['changed', 'reloaded', 'unchanged']) {
      const user = await login();
      const running = once(events, 'running');
      const slow = get(`/slow/${how}`, user.cookie);
      const [finish] = await running;
      await get('/logout', user.cookie);
      await gone(user.key);
      finish();
      assert.deepEqual([(await slow).status, await me(user)], [200, null], how);
    }
  });

  test('writes for a page view only if the cookie lasts notably longer than the session', async (t) => {
    for (const [options, renewed] of [
      [{}, 0.5],
      [{ rolling: true }, 1],
      [{ cookie: {} }, 2],
    ]) {
      const { login, me, ops } = await site(t, options);
      const user = await login();
      await me(user);
      assert.deepEqual(ops, ['txn', 'get']);
      await trivet.touch(user.key, { ttl: hour / 2 });
      await me(user);
      assert.equal(await hoursLeft(user.key), renewed, JSON.stringify(options));
    }
  });

  test('keeps a renewed session that is saved after the expiry of its first cookie', async (t) => {
    const { get, login, me } = await site(t, { rolling: true });
    const user = await login();
    await trivet.update(user.key, (stored) => ({
      ...stored,
      data: stored.data.replace(/"expires":"\d+/, '"expires":"2001'),
    }));
    await get('/save', user.cookie);
    assert.equal(await me(user), 'ann');
  });

  test('logs one user out everywhere', async (t) => {
    const { login, me, store } = await site(t);
    const long = `${'x'.repeat(2000)}\ud83d`;
    const others = [await login('bob'), await login(70)];
    const own = [await login(7), await login('7'), await login(long)];
    await Promise.all(
      Array.from(
        { length: 150 },
        (_, i) => new Promise((resolve) => store.set(`s${i}`, { cookie: {}, user: 7 }, resolve)),
      ),
    );
    assert.deepEqual(await Promise.all([7, long, 'nobody'].map((owner) => store.destroyAllOf(owner))), [152, 1, 0]);
    assert.deepEqual(await Promise.all([...others, ...own].map(me)), ['bob', 70, null, null, null]);
    for (const owner of [undefined, null, { id: 7 }]) await assert.rejects(store.destroyAllOf(owner), TypeError);
    await assert.rejects(
      new SessionStore(trivet, { prefix: null, ttl: null, owner: null }).destroyAllOf(7),
      /needs a store with the option owner/,
    );
    for (let i = 0; i < 150; i++)
      assert.equal(await new Promise((resolve) => store.load(`s${i}`, (_, found) => resolve(found))), undefined);
  });

  test('gives each of many concurrent requests its own session, in its own async context', async (t) => {
    const { login, store, ops } = await site(t);
    const storage = new AsyncLocalStorage();
    const users = await Promise.all([0, 1, 2, 3].map((n) => login(n)));
    ops.length = 0;
    const load = (id, i) =>
      new Promise((resolve) =>
        storage.run(i, () => store.get(id, (_, data) => resolve([data?.user, storage.getStore()]))),
      );
    const found = await Promise.all([...users.map(({ id }) => id), 'missing', users[0].id].map(load));
    assert.deepEqual(
      [found, ops],
      [
        [
          [0, 0],
          [1, 1],
          [2, 2],
          [3, 3],
          [undefined, 4],
          [0, 5],
        ],
        Array(6).fill('get'),
      ],
    );
  });

  test('stores whatever JSON does, under any ID', async (t) => {
    const { login, me } = await site(t, { genid: () => `${randomUUID()}/../${'é'.repeat(2100)}` });
    for (const value of ['\ud83d', 1e18, JSON.parse('['.repeat(40) + ']'.repeat(40))])
      assert.deepEqual(await me(await login(value)), value);
  });

  test('takes a bad cookie for no session, and a failure for an error', async (t) => {
    const { get, login, me, client } = await site(t);
    const user = await login();
    for (const value of ['', '%', 's%3Aa.b', `s%3A${'x'.repeat(8000)}.y`])
      assert.equal(await me({ cookie: `connect.sid=${value}` }), null);
    await client.close();
    assert.equal((await get('/me', user.cookie)).status, 500);
  });

  test('takes no listed key for a cookie', async (t) => {
    const { login, me } = await site(t);
    const { id } = await login();
    for (const value of [id, `s%3A${id}`, `s%3A${id}.`])
      assert.equal(await me({ cookie: `connect.sid=${value}` }), null);
  });

  test('reads a session that is stored as a plain document', async (t) => {
    const { login, me } = await site(t);
    const user = await login();
    await trivet.put(user.key, { cookie: { originalMaxAge: hour }, user: 'old' });
    assert.deepEqual([await me(user), await hoursLeft(user.key)], ['old', 1]);
  });
});

describe('the rate limit store', { concurrency: true, timeout: 120_000 }, () => {
  /** @type {(t: import('node:test').TestContext, prefix: string, options?: object) => ReturnType<typeof listen>} */
  const limited = (t, prefix, options) =>
    listen(
      t,
      express()
        .use(
          rateLimit({
            store: new RateLimitStore(trivet, { prefix }),
            windowMs: hour,
            limit: 10,
            keyGenerator: (req) => req.query.key,
            ...options,
          }),
        )
        .get('/', (req, res) => res.sendStatus(Number(req.query.status ?? 200))),
    );

  test('counts exactly across instances, under any key', async (t) => {
    const prefix = `${randomUUID()}/`;
    const instances = [await limited(t, prefix), await limited(t, prefix)];
    for (const key of ['', 'x'.repeat(5000), `${'x'.repeat(5000)}y`]) {
      const responses = await Promise.all(Array.from({ length: 30 }, (_, i) => instances[i % 2](`/?key=${key}`)));
      const refused = responses.filter(({ status }) => status === 429);
      const seconds = Number(refused[0].headers.get('retry-after'));
      assert.deepEqual(
        [responses.filter(({ ok }) => ok).length, refused.length, seconds > 1800 && seconds <= 3601],
        [10, 20, true],
      );
    }
  });

  test('ends the window after any refund or reset', async () => {
    const store = new RateLimitStore(trivet, { prefix: 'rate/' });
    const name = randomUUID();
    const key = `rate/${name}`;
    store.init({ windowMs: hour });
    await store.decrement(name);
    assert.equal(await trivet.get(key), undefined);
    for (const disturb of [
      () => trivet.put(key, 0),
      () => trivet.put(key, 'text'),
      () => store.resetKey(name),
      () => Promise.all([1, 2, 3].map(() => store.decrement(name))),
    ]) {
      await disturb();
      assert.deepEqual(
        [(await store.increment(name)).totalHits, (await store.get(name)).totalHits, await hoursLeft(key)],
        [1, 1, 1],
      );
    }
  });

  test('requires a prefix, which stores may share', () => {
    for (const options of [undefined, {}, { prefix: null }, { prefix: '' }])
      assert.throws(() => new RateLimitStore(trivet, options), /needs a prefix/);
    for (const prefix of ['rate/', 'rate/']) assert.equal(new RateLimitStore(trivet, { prefix }).prefix, prefix);
  });

  test('admits a key again in the next window', async (t) => {
    const get = await limited(t, `${randomUUID()}/`, { windowMs: 1000, limit: 1 });
    while ((await Promise.all([get('/?key=a'), get('/?key=a')])).every(({ ok }) => ok));
    while (!(await get('/?key=a')).ok) await sleep(100);
  });
});
