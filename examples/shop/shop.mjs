// The shop for Node.js 26 or later, with the same routes, flags and data as the Go version. See README.md.
import { randomUUID } from 'node:crypto';
import { createServer } from 'node:http';
import { parseArgs } from 'node:util';
import { PermanentError, Trivet } from '../../sdk/typescript/src/index.js'; // the package trivet-client

const { values: flags } = parseArgs({
  options: { listen: { type: 'string', default: '127.0.0.1:8090' }, limit: { type: 'string', default: '100' } },
});
const trivet = new Trivet();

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
  const login = await trivet.touch(`logins/${token}`) ?? refuse('not_logged_in');
  await trivet.add(`rate/${login.value.customer}`, 1, { max: Number(flags.limit), ttl: '1m' }).catch(rename('out_of_bounds', 'rate_limited'));
  return login.value;
}

const routes = {
  async 'POST /users'(request) {
    const { email } = await decode(request);
    if (!validEmail(email)) refuse('bad_request');
    const id = randomUUID();
    await trivet.put(`users/${id}`, { email });
    return [201, { id }];
  },

  // A real shop would check a password here.
  async 'POST /logins'(request) {
    const { email } = await decode(request);
    if (!validEmail(email)) refuse('bad_request');
    const [user] = (await trivet.queryPage('email', { where: [['/email', '==', email]] })).items;
    if (!user) refuse('not_logged_in');
    const token = randomUUID();
    await trivet.put(`logins/${token}`, { customer: user.key.slice('users/'.length), email: user.value.email }, { ttl: '30m' });
    return [201, { token }];
  },

  // One transaction takes the stock, stores the order and enqueues its mail, unless the order exists.
  async 'POST /orders'(request) {
    const { customer, email } = await admit(request);
    const { id, item, quantity } = await decode(request);
    if (!validID(id) || !validID(item) || !Number.isInteger(quantity) || quantity < 1 || quantity > 1000) refuse('bad_request');
    const order = `${customer}/${id}`;
    try {
      await trivet.transaction((tx) => {
        // The insert comes first, so that a repeated request needs no stock.
        tx.insert(`orders/${order}`, { id, customer, item, quantity, status: 'new', created: new Date() });
        tx.add(`items/${item}`, -quantity, { field: '/stock', min: 0 });
        tx.enqueue('mail', { to: email, order }, { group: customer });
      });
    } catch (error) {
      if (error.code === 'key_exists') return [200, { id }];
      throw error;
    }
    return [201, { id }];
  },

  async 'GET /orders'(request, params) {
    const { customer } = await admit(request);
    const where = [['/customer', '==', customer], ['/status', '==', params.get('status') || 'confirmed']];
    const page = await trivet.queryPage('orders', { where, reverse: true, limit: 20, after: params.get('after') || undefined });
    return [200, { orders: page.items.map(({ value: { mails, ...order } }) => order), next: page.next ?? '' }];
  },
};

// sendMail handles a job. A crash can repeat a mail, but the order is updated exactly once.
async function sendMail(job) {
  const mail = job.value;
  if (typeof mail?.order !== 'string') throw new PermanentError('invalid mail');
  console.error(`mail to ${JSON.stringify(mail.to)}: order ${mail.order} is confirmed`);
  await job.done((tx) => {
    tx.patch(`orders/${mail.order}`, { status: 'confirmed' });
    tx.add(`orders/${mail.order}`, 1, { field: '/mails' });
  });
}

await trivet.createIndex('email', { prefix: 'users/', unique: true, fields: [{ field: '/email', type: 'text', fold: 'ascii' }] });
await trivet.createIndex('orders', { prefix: 'orders/', fields: [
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
await trivet.work('mail', sendMail, { signal: shutdown.signal, concurrency: 4, visibility: '5s', maxAttempts: 5 });
await closed;
await trivet.close();
process.exit();
