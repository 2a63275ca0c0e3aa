// Run by tools/scripts/compat/adapters: "write" with the package of a release, and then "read" with today's.
import assert from 'node:assert/strict';
import { promisify } from 'node:util';
import { Trivet } from 'trivet-client';
import { SessionStore } from 'trivet-client/express';

const trivet = new Trivet({ timeout: 60_000 });
const store = new SessionStore(trivet, { prefix: 'express/', owner: (data) => data.user });
const get = promisify(store.get.bind(store));
const ids = ['a-plain-session-id-of-32-letters', 'an ID/with ü'];

if (process.argv[2] === 'write') {
  const cookie = { originalMaxAge: 3_600_000, expires: new Date(Date.now() + 3_600_000) };
  for (const id of ids) await promisify(store.set.bind(store))(id, { cookie, user: 'ann', cart: ['mug'] });
} else {
  for (const id of ids) assert.deepEqual((await get(id))?.cart, ['mug'], id);
  await store.destroyAllOf('ann');
  for (const id of ids) assert.ok(!(await get(id)), `${id} has survived a logout everywhere`);
}
await trivet.close();
