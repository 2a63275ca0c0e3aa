// What the conformance rules cannot show about conditions and bulk calls. These tests need the same member as client.test.js.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { after, before, test } from 'node:test';
import { Trivet } from '../src/index.js';
import { Transport } from '../src/transport.js';

const name = randomUUID();
const prefix = `${name}/`;
const calls = [];
const trivet = new Trivet({ timeout: 60_000, onCall: (call) => calls.push(call) });
const fields = [{ field: '/name', type: 'text' }];

before(async () => {
  await trivet.createIndex(name, { prefix, fields });
  await Promise.all([0, 1, 2].map((n) => trivet.put(prefix + n, { name: 'ann', n, due: new Date(n) })));
});
after(() => trivet.request('DELETE', `/v1/indexes/${name}`).finally(() => trivet.close()));

test('onCall gets the number of examined documents, also from a batch', async () => {
  const where = [['/n', '==', 1]];
  calls.length = 0;
  await Promise.all([trivet.queryPage(name, { where }), trivet.queryPage(name, { where })]);
  await Array.fromAsync(trivet.list(prefix, { where }));
  await trivet.count(prefix, { where });
  await trivet.get(prefix);
  assert.deepEqual(
    calls.map(({ op, examined }) => `${op} ${examined}`),
    ['query 3', 'query 3', 'list 3', 'list 3', 'get undefined'],
  );
});

test('a Temporal.Instant is a time in both forms, and a bigint is a number', async () => {
  const instant = Temporal.Instant.fromEpochMilliseconds(1);
  const where = [
    ['/due', '>=', instant],
    ['/n', '<', 2n],
  ];
  assert.deepEqual(await Array.fromAsync(trivet.list(prefix, { where }), ({ value }) => value.n), [1]);
  await assert.rejects(trivet.queryPage(name, { start: instant }), { code: 'bad_request', message: /time/ });
  for (const operand of [new Date(NaN), Temporal.PlainDate.from('2030-05-01')]) {
    await assert.rejects(trivet.queryPage(name, { where: [['/due', '<', operand]] }), /must be a string, /);
  }
});

test("a count with conditions gives the member the call's timeout, up to the longest that it accepts", async (t) => {
  const sent = t.mock.method(Transport.prototype, 'send').mock;
  for (const timeout of ['30s', Infinity])
    await trivet.queryPage(name, { where: [['/n', '>', 0]], count: true, timeout });
  await trivet.count(prefix, { where: [['/n', '>', 0]] });
  assert.deepEqual(
    sent.calls.map(({ arguments: [{ path, wait }] }) => [path.split('timeout=')[1], wait]),
    [
      ['30000ms', 15_000],
      ['60000ms', 30_000],
      ['60000ms', 30_000],
    ],
  );
});

test('an iterator requests no page before its caller has read the earlier matches', async (t) => {
  const body = JSON.stringify({ items: [{ key: 'a', json: 1 }], next: 'more' });
  const sent = t.mock.method(Transport.prototype, 'send', async () => ({ body })).mock;
  await trivet.query(name, { where: [['/n', '>', 0]] }).next();
  assert.equal(sent.callCount(), 1);
});

test('a bulk call that fails after a change does not claim that nothing was applied', async () => {
  const own = `${randomUUID()}/`;
  await Promise.all(Array.from({ length: 170 }, (_, n) => trivet.put(own + n, {})));
  await trivet.put(`${own}z`, Buffer.of(255));
  const { code, outcome, problem } = await trivet.patchAll(own, { seen: true }).catch((error) => error);
  assert.deepEqual([code, outcome, problem.changed], ['not_a_document', 'unknown', 170]);
});

test('patchAll does not take its options for a forgotten patch', async () => {
  const own = `${randomUUID()}/`;
  await trivet.put(`${own}a`, {});
  await assert.rejects(trivet.patchAll(own, { where: [['/n', '==', 1]] }), /the patch is missing/);
  await assert.rejects(trivet.patchAll(own, { unset: undefined }), TypeError);
  assert.equal(await trivet.patchAll(own, { where: 'oslo' }, {}), 1);
  const { value, version } = await trivet.get(`${own}a`);
  assert.deepEqual([value, version], [{ where: 'oslo' }, 2]);
});

test('a bulk call refuses options in which it cannot see a where', async () => {
  const own = `${randomUUID()}/`;
  const where = [['/n', '==', 1]];
  await trivet.put(`${own}a`, {});
  for (const options of [Promise.resolve({ where }), new Map([['where', where]]), []]) {
    await assert.rejects(trivet.deleteAll(own, options), TypeError);
    await assert.rejects(trivet.patchAll(own, { seen: true }, options), TypeError);
  }
  assert.equal((await trivet.get(`${own}a`)).version, 1);
});

test('a signal stops a bulk call', async () => {
  await assert.rejects(trivet.deleteAll(prefix, { signal: AbortSignal.abort() }), {
    code: 'aborted',
    outcome: 'not_applied',
  });
});
