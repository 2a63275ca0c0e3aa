// Runs the recipes of docs/sql.md as they are printed. These tests need trivet in the PATH.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { after, test } from 'node:test';
import { Trivet } from '../src/index.js';
import { startServer } from '../src/testing.js';

const server = await startServer();
const trivet = new Trivet({ endpoints: server.endpoint, timeout: 60_000 });
after(() => trivet.close().then(server.stop));

const AsyncFunction = (async () => {}).constructor;
const sections = readFileSync(new URL('../../../docs/sql.md', import.meta.url), 'utf8').split('\n### ');
const recipes = new Map(sections.map((text) => [text.split('\n')[0], /```js\n(.*?)```/s.exec(text)?.[1]]));
const valuesOf = (prefix) => Array.fromAsync(trivet.list(prefix), ({ value }) => value);
const jobsIn = async (queue) => (await trivet.request('GET', `/v1/queues/${queue}`)).ready;

/** The test of each recipe. `run` takes the recipe's variables, and an expression to return. */
const checks = {
  async 'Take from stock'(run) {
    await trivet.put('items/mug', { stock: 5 });
    const order = { lines: [1, 2].map((count) => ({ item: 'mug', count })) };
    await run({ id: 1, order });
    await assert.rejects(run({ id: 1, order }), { code: 'key_exists' });
    await assert.rejects(run({ id: 2, order }), { code: 'out_of_bounds' });
    assert.deepEqual(
      [await valuesOf('items/'), await valuesOf('sales/'), await jobsIn('mail')],
      [[{ stock: 2 }], [order], 1],
    );
  },
  async 'Apply a webhook once'(run) {
    await Promise.all(['a', 'a', 'b', 'a'].map((id) => run({ event: { id, customer: 'ann', cents: 5 } })));
    await assert.rejects(run({ event: { customer: 'ann', cents: 5 } }), RangeError);
    assert.deepEqual([await valuesOf('balances/'), await jobsIn('receipts')], [[10], 2]);
  },
  async 'Limit a rate'(run) {
    await Promise.all(Array.from({ length: 100 }, () => run({ user: 'ann' })));
    await assert.rejects(run({ user: 'ann' }), { code: 'out_of_bounds' });
  },
  async 'Keep a field unique'(run) {
    await run({});
    await trivet.put('users/1', { email: 'ann@example.com' });
    await assert.rejects(trivet.put('users/2', { email: 'Ann@example.com' }), { code: 'not_unique' });
  },
  async 'Generate IDs'(run) {
    for (const n of [1, 2]) await run({ order: { n } });
    assert.deepEqual((await trivet.get('sales/000000000002')).value, { n: 2 });
  },
  async 'Filter without an index'(run) {
    const others = [{}, { packer: null }, { packer: 'bob' }, { labels: [] }];
    await Promise.all(others.map((more, i) => trivet.put(`sales/g${i}`, { labels: ['gift'], ...more })));
    assert.equal(await run({}, 'unpacked'), 2);
  },
  async 'Add a field'(run) {
    await Promise.all([{ plan: 'pro' }, {}].map((user, i) => trivet.put(`users/plan${i}`, user)));
    await run({});
    assert.deepEqual(await valuesOf('users/plan'), [{ plan: 'pro' }, { plan: 'free' }]);
  },
  async 'Fetch the next page'(run) {
    const fields = Object.entries({ '/customer': 'text', '/status': 'text', '/created': 'time' });
    await trivet.createIndex('sales', { prefix: 'sales/', fields: fields.map(([field, type]) => ({ field, type })) });
    for (let i = 0; i < 22; i++)
      await trivet.put(`sales/p${i}`, { customer: 'ann', status: 'paid', created: new Date(i) });
    const { next } = await run({ since: new Date(1), cursor: undefined }, 'page');
    const { items } = await run({ since: new Date(1), cursor: next }, 'page');
    assert.deepEqual(
      items.map(({ key }) => key),
      ['sales/p1'],
    );
  },
  async 'Delete a parent with its children'(run) {
    const lines = Array.from({ length: 511 }, (_, i) => `lines/7/${i}`);
    await Promise.all(['sales/7', 'lines/70/a', ...lines].map((key) => trivet.put(key, { key })));
    await run({ id: 7 });
    assert.deepEqual([await trivet.get('sales/7'), await valuesOf('lines/')], [undefined, [{ key: 'lines/70/a' }]]);
  },
  async 'Rename a field'(run) {
    await Promise.all([1, 2, 3].map((n) => trivet.put(`tickets/${n}`, { assignee: n })));
    // The service reassigns one ticket and deletes another after they were listed.
    async function* list(prefix) {
      const items = await Array.fromAsync(trivet.list(prefix));
      await trivet.put('tickets/2', { assignee: 9, owner: 9 });
      await trivet.delete('tickets/3');
      yield* items;
    }
    await run({ trivet: { list, transaction: (body) => trivet.transaction(body) } });
    assert.deepEqual(
      await valuesOf('tickets/'),
      [1, 9].map((n) => ({ assignee: n, owner: n })),
    );
  },
};

for (const [name, code] of recipes) {
  if (!code && !checks[name]) continue;
  const run = (variables, result = '') => {
    const scope = { trivet, ...variables };
    return new AsyncFunction(...Object.keys(scope), `${code}return ${result};`)(...Object.values(scope));
  };
  test(name, () => checks[name](run));
}

test('each test has its recipe', () => assert.ok(Object.keys(checks).every((name) => recipes.get(name))));
