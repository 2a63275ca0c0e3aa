// The kinds of TTL. These tests need the same member as client.test.js.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { after, test } from 'node:test';
import { Trivet } from '../src/index.js';

const trivet = new Trivet({ timeout: 60_000 });
after(() => trivet.close());

/** Returns the names of the keys whose TTL pauses. */
async function pausing(prefix) {
  const { items } = await trivet.request('GET', '/v1/kv', { query: { prefix } });
  const leases = await Promise.all(items.map(({ lease }) => trivet.request('GET', `/v1/leases/${lease}`)));
  return items.filter((_, i) => !leases[i].deadline).map(({ key }) => key.slice(prefix.length));
}

test('a TTL pauses only on request, and keeps its kind', async () => {
  const prefix = `${randomUUID()}/`;
  const options = { ttl: '1h', ttlPauses: true };
  const ifNew = { ttlIfNew: '1h', ttlPauses: true };
  await trivet.put(`${prefix}real`, 1, { ttl: '1h' });
  await Promise.all(['a', 'b'].map((name) => trivet.put(prefix + name, 1, options)));
  await trivet.txn({ then: [{ op: 'put', key: `${prefix}c`, json: 1, ttl: '1h', ttl_pauses: true }] });
  await trivet.update(`${prefix}d`, () => 1, ifNew);
  await trivet.updateMany([`${prefix}e`, `${prefix}real`], () => [2, 2], ifNew);
  await trivet.updateOnce({ prefix, key: 'record' }, [`${prefix}a`], () => ({ values: [2] }));
  await trivet.touch(`${prefix}b`, { ttl: '2h' });
  assert.deepEqual(await pausing(prefix), ['a', 'b', 'c', 'd', 'e', 'record']);
  const withoutTtl = async () => trivet.update(`${prefix}a`, () => 3, { ttlPauses: true });
  await assert.rejects(withoutTtl, /needs a ttl/);
});
