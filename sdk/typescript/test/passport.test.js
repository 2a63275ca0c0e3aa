// A site with Passport and a login limit, on a server of its own. These tests need trivet in the PATH.
import assert from 'node:assert/strict';
import { on, once } from 'node:events';
import { connect, createServer } from 'node:net';
import { pipeline } from 'node:stream';
import { describe, test } from 'node:test';
import express from 'express';
import { rateLimit } from 'express-rate-limit';
import session from 'express-session';
import { Passport } from 'passport';
import { Strategy } from 'passport-local';
import { environment } from '../src/config.js';
import { RateLimitStore, SessionStore } from '../src/express.js';
import { Trivet } from '../src/index.js';
import { startServer } from '../src/testing.js';
import { listen, setQuota } from './site.js';

process.removeAllListeners('warning'); // these tests cause many failures

/**
 * Forwards connections to a server, except while it is cut.
 * @type {(t: import('node:test').TestContext, endpoint: string) => Promise<{endpoint: string, cut: boolean}>}
 */
async function startLink(t, endpoint) {
  const proxy = createServer((socket) => {
    const server = connect(new URL(endpoint).port, '127.0.0.1');
    socket.on('data', () => link.cut && server.destroy());
    pipeline(socket, server, socket, () => socket.destroy());
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  t.after(() => proxy.close());
  const link = { endpoint: `http://127.0.0.1:${proxy.address().port}`, cut: false };
  return link;
}

/** @type {(t: import('node:test').TestContext) => Promise<object>} */
async function startSite(t) {
  const server = await startServer();
  const link = await startLink(t, server.endpoint);
  const trivet = new Trivet({ endpoints: link.endpoint, timeout: 5000, [environment]: {} });
  t.after(() => trivet.close().then(server.stop));

  const passport = new Passport();
  passport.use(new Strategy((user, password, done) => done(null, password === 'right' && user)));
  passport.serializeUser((user, done) => done(null, user));
  passport.deserializeUser((user, done) => done(null, user));
  const store = new SessionStore(trivet, { owner: (data) => data.passport?.user });
  const limiter = rateLimit({
    store: new RateLimitStore(trivet, { prefix: 'rate/' }),
    windowMs: 3_600_000,
    limit: 5,
    skipSuccessfulRequests: true,
    keyGenerator: (req) => req.query.username,
  });

  const app = express();
  app.use(session({ store, secret: 'test', resave: false, saveUninitialized: false }), passport.session());
  app.get('/login', limiter, passport.authenticate('local'), (req, res) => res.end());
  app.get('/logout', (req, res, next) => req.logout((error) => (error ? next(error) : res.end())));
  app.get('/me', (req, res) => res.sendStatus(req.user ? 200 : 401));
  app.get('/cut', limiter, (req, res) => {
    link.cut = true;
    limiter.resetKey('ann');
    store.destroyAllOf('ann');
    req.session.destroy();
    res.end();
  });
  const get = await listen(t, app);
  const status = async (path, cookie) => (await get(path, cookie)).status;
  const login = async (user) => {
    const response = await get(`/login?username=${user}&password=right`);
    assert.equal(response.status, 200);
    return response.headers.get('set-cookie').split(';')[0];
  };
  return { admin: server.trivet, link, store, status, login };
}

describe('Passport', { concurrency: true, timeout: 120_000 }, () => {
  test('keeps its users, its logouts and its limit while the quotas are full', async (t) => {
    const { admin, store, status, login } = await startSite(t);
    const cookies = [await login('ann'), await login('bob'), await login('cat')];
    const guess = (user) => status(`/login?username=${user}&password=wrong`);
    assert.equal(await guess('dan'), 401);

    for (const prefix of ['sessions/', 'cache/', 'rate/']) await setQuota(admin, prefix, 1);
    for (const expected of [401, 401, 401, 401, 429]) assert.equal(await guess('dan'), expected);
    assert.equal(await guess('eve'), 500, 'a password is not checked without a counter');
    assert.equal(await status('/login?username=ann&password=right'), 500);
    await admin.put('orders/1', {});
    await status('/logout', cookies[1]);
    await store.destroyAllOf('cat');
    assert.deepEqual(await Promise.all(cookies.map((cookie) => status('/me', cookie))), [200, 401, 401]);

    await setQuota(admin, 'sessions/', 2 ** 20);
    assert.equal(await status('/me', await login('bob')), 200);
  });

  // The test runner fails a test at an unhandled rejection.
  test('survives an outage that begins during a request', async (t) => {
    const { link, status, login } = await startSite(t);
    const cookie = await login('ann');
    const warnings = on(process, 'warning');
    assert.equal(await status('/cut?username=ann'), 200);
    const during = [status('/me', cookie), status('/logout', cookie), status('/login?username=bob&password=right')];
    assert.deepEqual(await Promise.all(during), [500, 500, 500]);
    for await (const [warning] of warnings) if (/not refunded/.test(warning.message)) break;
    link.cut = false;
    assert.equal(await status('/me', cookie), 200);
  });
});
