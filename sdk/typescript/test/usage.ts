// Compiled against the installed package, to check its declarations.
import { Trivet, TrivetError, type Item, type Once } from 'trivet-client';
import { startServer } from 'trivet-client/testing';

export async function usage(trivet: Trivet): Promise<number> {
  const item: Item<{ stock: number }> | undefined = await trivet.get<{ stock: number }>('item');
  // @ts-expect-error The item may be missing.
  let total: number = item.value.stock;
  // @ts-expect-error An add needs a delta.
  await trivet.txn({ then: [{ op: 'add', key: 'n' }] });
  for await (const update of trivet.watch<number>({ prefix: 'n/' })) {
    if (update.type === 'change') for (const event of update.events) total += event.type === 'put' ? event.value : 0;
  }
  await trivet.work<{ n: number }>('q', (job) => job.done([{ op: 'add', key: 'n', delta: job.value.n }]));
  await trivet.put('a', 1, { guard: await trivet.lock('a') }).catch((error) => error instanceof TrivetError && error.outcome === 'unknown');
  await using server = await startServer(), client = new Trivet(), lock = await trivet.lock('a'), watch = trivet.watch({ key: 'a' });
  await client.put(server.endpoint, await watch.next(), { guard: lock });
  total += await trivet.withLock('a', async (lock) => lock.token);
  // @ts-expect-error A range to delete needs both bounds.
  await trivet.txn({ then: [{ op: 'delete', start: 'a' }] });
  // @ts-expect-error The key may be missing.
  await trivet.update<number>('n', (n) => n + 1);
  total += await trivet.update<number>('n', (n = 0) => n + 1);
  const [first = 0] = await trivet.updateMany<number>(['a', 'b'], ([a = 0, b = 0]) => [a - 1, b + 1]);
  await trivet.txn({ then: [{ op: 'put', key: 'n', json: first, ttl: 60_000 }] });
  await trivet.put('n', 1, { ttl: '1h30m', timeout: '1.5s' });
  await trivet.put('n', 1, { ttl: `${total}d`, timeout: '500ms' });
  await trivet.update('n', () => 1, { ttlIfNew: '1h' });
  // @ts-expect-error An existing key keeps its TTL.
  await trivet.update('n', () => 1, { ttl: '1h' });
  // @ts-expect-error A duration needs a unit.
  await trivet.put('n', 1, { ttl: '15' });
  // @ts-expect-error There is no such unit.
  await trivet.put('n', 1, { ttl: '15mm' });
  const headers = new Map<string, string>(), guard = headers.get('trivet-owner') ?? 'carts/1=2';
  const once: Once = { prefix: 'requests/', key: headers.get('idempotency-key'), request: Uint8Array.of(1) };
  total += await trivet.updateOnce<number, number>(once, ['n'], ([n = 0]) => ({ values: [n], result: n }), { guard });
  total += (await trivet.updateOnce(once, ['n'], async (values) => ({ values, result: { n: 1 } }))).n;
  await trivet.updateOnce(once, ['n'], (values) => ({ values, ops: [{ op: 'delete', key: 'n' }] }));
  total += await trivet.transaction(async (tx) => {
    tx.put('n', 1, { ttl: '1h' });
    tx.add('item', -1, { field: '/stock', min: 0 });
    // @ts-expect-error A write of a transaction depends on what the transaction has read.
    tx.put('n', 1, { ifRevision: 0 });
    // @ts-expect-error The reads of a transaction are linearizable.
    tx.list('a/', { maxStaleness: '1s' });
    tx.require('item');
    tx.insert('order', { total }, { ttl: '1h' });
    // @ts-expect-error A job has one name.
    tx.cancelJob('q', { id: 'a', unique: 'b' });
    return (await tx.get<number>('n'))?.value ?? 0;
  }, { once, guard });
  await trivet.work<number>('q', async (job) => { total += await job.done((tx) => (tx.add('n', job.value), 1)); });
  await trivet.add('n', 1, { idempotencyKey: headers.get('idempotency-key'), guard });
  // @ts-expect-error An update can write something else in each attempt.
  await trivet.update('n', () => 1, { idempotencyKey: 'a' });
  // @ts-expect-error The function returns the values and a result.
  await trivet.updateOnce<number>(once, ['n'], () => [1]);
  total += await trivet.patchAll('a/', { carrier: 'post' }, { where: [['/carrier', 'is_null'], ['/due', '<', new Date()]] });
  await trivet.get('n', { maxStaleness: '1s' });
  await trivet.queryPage('i', { where: [['/n', 'in', [1, 2n]], ['/name', 'prefix', 'a']] });
  await trivet.txn({ if: [{ key: 'a', where: [{ field: '/n', op: '!=', json: 1 }] }], then: [{ op: 'require', key: 'b' }] });
  // @ts-expect-error A test for null is an operator.
  trivet.list('a/', { where: [['/carrier', '==', null]] });
  // @ts-expect-error There is no such operator.
  await trivet.deleteAll('a/', { where: [['/name', 'like', 'a%']] });
  await (await startServer()).trivet.every('q', 60_000, { onError: console.error });
  new Trivet({ onCall: ({ op, error }) => console.log(op, error?.code), traceparent: () => undefined });
  return total + (await trivet.add('n')).value + (await trivet.add('n', 2)).value + ((await trivet.getMany<number>(['n']))[0]?.value ?? 0);
}
