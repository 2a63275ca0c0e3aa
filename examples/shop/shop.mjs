// The shop over Trivet's HTTP API, for Node 20 or later. It has no dependencies, and the same routes,
// flags and data as the Go version. See README.md.
import { randomUUID } from 'node:crypto';
import { createServer } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { Permanent, work } from './worker.mjs';

const { values: flags } = parseArgs({
  options: { listen: { type: 'string', default: '127.0.0.1:8090' }, limit: { type: 'string', default: '100' } },
});
const endpoints = (process.env.TRIVET_ENDPOINTS || 'http://127.0.0.1:7071,http://127.0.0.1:7072,http://127.0.0.1:7073').split(',');
let member = 0;

// trivet sends a request, and tries the other members if it fails. All attempts share an idempotency
// key, so a write is applied at most once. Errors have the API's code.
async function trivet(method, path, body, { idempotent = true } = {}) {
  const headers = { 'Content-Type': 'application/json' };
  if (idempotent) headers['Idempotency-Key'] = randomUUID();
  if (process.env.TRIVET_TOKEN) headers.Authorization = `Bearer ${process.env.TRIVET_TOKEN}`;
  for (const deadline = Date.now() + 10_000; ; await sleep(100)) {
    const tried = member;
    try {
      const response = await fetch(`${endpoints[tried].trim()}/v1/${path}`, {
        method, headers, body: JSON.stringify(body), signal: AbortSignal.timeout(8000),
      });
      const result = await response.json();
      if (response.ok) return result;
      throw Object.assign(new Error(result.detail ?? result.title), { code: result.code, retryable: result.retryable });
    } catch (error) {
      if (error.retryable === false) throw error;
      member = (tried + 1) % endpoints.length;
      if (Date.now() > deadline) throw error;
    }
  }
}

// Idempotency keys use the cluster's memory for ten minutes, so harmless repeats go without.
const noKey = { idempotent: false };

async function createIndex(name, definition) {
  let index = await trivet('PUT', `indexes/${name}`, definition, noKey);
  while (index.state === 'building') {
    await sleep(200);
    index = await trivet('GET', `indexes/${name}`, undefined, noKey);
  }
  if (index.state !== 'ready') throw new Error(`index ${name}: ${index.error}`);
}

const query = (index, body) => trivet('POST', `indexes/${index}/query?values=json`, body, noKey);

// refusals maps error codes to responses. Any other error is a 503, after which the caller may retry.
const refusals = {
  bad_request: [400, 'invalid request'],
  not_logged_in: [401, 'not logged in'],
  key_not_found: [404, 'no such item'],
  no_route: [404, 'no such route'],
  not_unique: [409, 'the e-mail address is taken'],
  out_of_bounds: [409, 'out of stock'],
  rate_limited: [429, 'too many requests'],
};
const refuse = (code) => { throw Object.assign(new Error(code), { code }); };
const rename = (from, to) => (error) => { if (error.code === from) refuse(to); throw error; };
const validID = (id) => typeof id === 'string' && /^[\w-]{1,64}$/.test(id);
const validEmail = (email) => typeof email === 'string' && /^[^@\s]{1,64}@[^@\s]{1,128}$/u.test(email);

async function decode(request) {
  let text = '';
  for await (const chunk of request.setEncoding('utf8')) if (text.length <= 4096) text += chunk;
  if (text.length > 4096) refuse('bad_request');
  try { return JSON.parse(text) ?? {}; } catch { return refuse('bad_request'); }
}

// admit renews the request's session and counts it against the customer's rate limit.
async function admit(request) {
  const token = request.headers.authorization?.replace(/^Bearer /, '');
  if (!validID(token)) refuse('not_logged_in');
  const { item } = await trivet('POST', `kv/logins/${token}?touch=true&values=json`, undefined, noKey)
    .catch(rename('key_not_found', 'not_logged_in'));
  await trivet('POST', `kv/rate/${encodeURIComponent(item.json.customer)}?add=1&max=${flags.limit}&ttl=1m`, undefined, noKey)
    .catch(rename('out_of_bounds', 'rate_limited'));
  return item.json;
}

const routes = {
  async 'POST /users'(request) {
    const { email } = await decode(request);
    if (!validEmail(email)) refuse('bad_request');
    const id = randomUUID();
    await trivet('PUT', `kv/users/${id}`, { email }, noKey);
    return [201, { id }];
  },

  // A real shop would check a password here.
  async 'POST /logins'(request) {
    const { email } = await decode(request);
    if (!validEmail(email)) refuse('bad_request');
    const [user] = (await query('email', { equal: [email] })).items;
    if (!user) refuse('not_logged_in');
    const token = randomUUID();
    await trivet('PUT', `kv/logins/${token}?ttl=30m`, { customer: user.key.slice('users/'.length), email: user.json.email }, noKey);
    return [201, { token }];
  },

  // One transaction takes the stock, stores the order and enqueues its mail, unless the order exists.
  async 'POST /orders'(request) {
    const { customer, email } = await admit(request);
    const { id, item, quantity } = await decode(request);
    if (!validID(id) || !validID(item) || !Number.isInteger(quantity) || quantity < 1 || quantity > 1000) refuse('bad_request');
    const order = `${customer}/${id}`;
    const { succeeded } = await trivet('POST', 'txn', {
      if: [{ key: `orders/${order}`, target: 'version', op: '==', number: 0 }],
      then: [
        { op: 'patch', key: `items/${item}`, add: [{ field: '/stock', delta: -quantity, min: 0 }] },
        { op: 'put', key: `orders/${order}`, json: { id, customer, item, quantity, status: 'new', created: new Date() } },
        { op: 'enqueue', queue: 'mail', group: customer, json: { to: email, order } },
      ],
    });
    return [succeeded ? 201 : 200, { id }];
  },

  async 'GET /orders'(request, params) {
    const { customer } = await admit(request);
    const page = await query('orders', {
      equal: [customer, params.get('status') || 'confirmed'], reverse: true, limit: 20, after: params.get('after') || undefined,
    });
    return [200, { orders: page.items.map(({ json: { mails, ...order } }) => order), next: page.next ?? '' }];
  },
};

// sendMail handles a job. A crash can repeat a mail, but the order is updated exactly once.
async function sendMail({ json: mail }) {
  if (typeof mail?.order !== 'string') throw new Permanent('invalid mail');
  console.error(`mail to ${JSON.stringify(mail.to)}: order ${mail.order} is confirmed`);
  return [{ op: 'patch', key: `orders/${mail.order}`, json: { status: 'confirmed' }, add: [{ field: '/mails', delta: 1 }] }];
}

await createIndex('email', { prefix: 'users/', unique: true, fields: [{ field: '/email', type: 'text', fold: 'ascii' }] });
await createIndex('orders', { prefix: 'orders/', fields: [
  { field: '/customer', type: 'text' }, { field: '/status', type: 'text' }, { field: '/created', type: 'time' },
] });

const server = createServer(async (request, response) => {
  let status, body;
  try {
    const url = new URL(request.url, 'http://shop');
    const route = routes[`${request.method} ${url.pathname}`] ?? refuse('no_route');
    [status, body] = await route(request, url.searchParams);
  } catch (error) {
    if (!refusals[error.code]) console.error(error.message);
    const [code, message] = refusals[error.code] ?? [503, 'try again'];
    [status, body] = [code, { error: message }];
  }
  response.writeHead(status, { 'Content-Type': 'application/json' }).end(`${JSON.stringify(body)}\n`);
});
const [, host, port] = flags.listen.match(/^(.*):(\d+)$/);
server.listen(port, host, () => console.error(`listening on http://${host}:${server.address().port}`));

const shutdown = new AbortController();
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => shutdown.abort());
const closed = new Promise((resolve) => shutdown.signal.addEventListener('abort', () => server.close(resolve)));
const post = (path, body) => trivet('POST', path, body, noKey);
await work(post, 'mail', sendMail, { stop: shutdown.signal, concurrency: 4, visibility: 5000, maxAttempts: 5 });
await closed;
process.exit();
