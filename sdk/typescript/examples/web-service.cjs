// What the instances of an Express service share: see docs/web-services.md. Run any number of them:
//
//   PORT=8080 SESSION_SECRET=... node web-service.cjs
//
// It shows storage only: a real service checks passwords and permissions.
const { setTimeout: sleep } = require('node:timers/promises');
const express = require('express');
const { rateLimit } = require('express-rate-limit');
const session = require('express-session');
const { Trivet } = require('trivet-client');
const { RateLimitStore, SessionStore } = require('trivet-client/express');

const trivet = new Trivet();
const app = express();
const secret = process.env.SESSION_SECRET ?? 'insecure: only for trying the example';

// need: sessions
const store = new SessionStore(trivet, { owner: (data) => data.user });
app.use(session({ store, secret, resave: false, saveUninitialized: false, cookie: { maxAge: 86_400_000 } }));
app.post('/login/:user', (req, res, next) => {
  req.session.regenerate((error) => {
    if (error) return next(error);
    req.session.user = req.params.user;
    req.session.save((error) => (error ? next(error) : res.json(req.params.user)));
  });
});
app.get('/me', (req, res) => (req.session.user ? res.type('text').send(req.session.user) : res.sendStatus(401)));
app.post('/logout-all', async (req, res) => {
  if (!req.session.user) return res.sendStatus(401);
  await store.destroyAllOf(req.session.user);
  res.sendStatus(200);
});

// need: cache
app.get('/price/:id', async ({ params: { id } }, res) => {
  const cached = await trivet.get(`cache/${id}`);
  const price = cached?.value ?? Math.random();
  // A failed put must not fail the request.
  if (!cached) await trivet.put(`cache/${id}`, price, { ttl: '1m', evictable: true }).catch(console.error);
  res.json(price);
});

// need: rate
const limiter = rateLimit({
  store: new RateLimitStore(trivet, { prefix: 'rate/' }),
  windowMs: 600_000,
  limit: 50,
  keyGenerator: (req) => req.params.key,
});
app.get('/limited/:key', limiter, (req, res) => res.sendStatus(200));

// need: periodic
trivet.every('tick', '2s');
trivet.work('tick', (job) => job.done((tx) => tx.add(`ticks/${job.value}`)));

// need: jobs
app.post('/orders/:customer/:id', async ({ params: { customer, id } }, res) => {
  await trivet.transaction((tx) => {
    tx.put(`orders/${id}`, { id, customer, created: new Date(), mails: 0 });
    tx.enqueue('mail', id);
  });
  res.sendStatus(200);
});
trivet.work('mail', (job) => job.done((tx) => tx.add(`orders/${job.value}`, 1, { field: '/mails' })), {
  concurrency: 4,
});

// need: transfer
app.post('/transfer/:from/:to', async ({ params: { from, to } }, res) => {
  await trivet.updateMany([`accounts/${from}`, `accounts/${to}`], ([a, b]) => {
    return [
      { ...a, balance: a.balance - 1 },
      { ...b, balance: b.balance + 1 },
    ];
  });
  res.sendStatus(200);
});

// need: pages
const indexed = trivet.createIndex('orders', {
  prefix: 'orders/',
  fields: [
    { field: '/customer', type: 'text' },
    { field: '/created', type: 'time' },
  ],
});
app.get('/orders/:customer', async ({ params, query }, res) => {
  const { items, next } = await trivet.queryPage('orders', {
    where: [['/customer', '==', params.customer]],
    reverse: true,
    limit: 20,
    after: query.after || null,
  });
  res.json({ items: items.map((item) => item.value), next });
});

// need: migration
app.post('/migrate', async (req, res) => {
  await trivet.patchAll('orders/', { currency: 'EUR' }, { where: [['/currency', 'is_null']] });
  res.sendStatus(200);
});

// need: none
app.post('/logout', (req, res, next) => req.session.destroy((error) => (error ? next(error) : res.sendStatus(200))));
app.get('/ready', (req, res) => res.sendStatus(200));

// The tests log out while this request runs.
app.post('/slow', async (req, res) => {
  await trivet.put('orders/slow-started', 1);
  while (!(await trivet.get('orders/slow-finish'))) await sleep(100);
  req.session.draft = Date.now();
  res.sendStatus(200);
});

indexed.then(() => app.listen(process.env.PORT, '127.0.0.1'));
