// Run by tools/scripts/sdk-stored: "write RELEASE" with the package of that release, and "read RELEASE" with today's.
import assert from 'node:assert/strict';
import { promisify } from 'node:util';
import { Trivet } from 'trivet-client';
import { SessionStore } from 'trivet-client/express';

const [action, release] = process.argv.slice(2);
const year = 365 * 24 * 3_600_000;
const trivet = new Trivet({ timeout: 60_000 });
const store = new SessionStore(trivet, { prefix: 'express/', owner: (data) => data.user });
const ids = ['a-plain-session-id-of-32-letters', 'an ID/with ü'];

if (action === 'write') {
  const cookie = { originalMaxAge: 10 * year, expires: new Date(Date.now() + 100 * year) };
  for (const id of ids) await promisify(store.set.bind(store))(id, { cookie, user: 'ann', cart: ['mug'] });
} else {
  for (const id of ids) assert.deepEqual((await store.get(id))?.cart, ['mug'], id);
  assert.equal(await store.destroyAllOf('ann'), ids.length);
  for (const id of ids) assert.ok(!(await store.get(id)), `${id} has survived a logout everywhere`);
}

await trivet.every('node-report', 50 * year, { signal: AbortSignal.timeout(1000) });
assert.equal((await trivet.request('GET', '/v1/queues/node-report')).ready, 1, 'a period must have one job');

// Release 0.7 had no updateOnce.
if (release !== '0.7') {
  const once = { prefix: 'node-requests/', key: 'key', request: 'deposit 5', ttl: year };
  const deposit = () => {
    assert.equal(action, 'write', 'the update ran again');
    return { values: [5], result: { balance: 5 } };
  };
  assert.deepEqual(await trivet.updateOnce(once, ['node-account'], deposit), { balance: 5 });
}
await trivet.close();
