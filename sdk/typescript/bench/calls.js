// Prints rows of further calls over TLS, beside ioredis. `make sdk-check ARGS=bench-calls` starts the servers.
import { readFileSync } from 'node:fs';
import Redis from 'ioredis';
import { Trivet } from '../src/index.js';
import { callRate, compare, together } from './compare.js';

const callers = 16;
const page = 20;
const trivet = new Trivet();
const connect = () =>
  new Redis({
    host: '127.0.0.1',
    port: Number(process.env.REDIS_TLS_PORT),
    tls: { ca: readFileSync(process.env.REDIS_CA) },
  });
const redis = connect();
// A transaction of Redis needs a connection of its own.
const own = Array.from({ length: callers }, connect);
const keysOf = (caller) => Array.from({ length: page }, (_, i) => `node/${caller}/${i}`);
const key = (caller) => `node/${caller}/0`;
const getAll = async (keys) => (await redis.mget(keys)).map((text) => JSON.parse(text));

await trivet.createIndex('node', { prefix: 'node/', fields: [{ field: '/caller', type: 'decimal' }] });
for (const [size, bytes] of [
  ['100 B', 100],
  ['100 KB', 100_000],
]) {
  const name = 'x'.repeat(bytes - 25);
  const document = (caller) => ({ name, caller });
  await together(callers, async (caller) => {
    for (const each of keysOf(caller)) {
      await trivet.put(each, document(caller), { ttl: '1h' });
      await redis
        .multi()
        .set(each, JSON.stringify(document(caller)))
        .zadd(`node-index/${caller}`, 0, each)
        .exec();
    }
  });
  const small = {
    touch: [(c) => trivet.touch(key(c)), (c) => redis.expire(key(c), 3600)],
    enqueue: [
      (c) => trivet.enqueue('node', document(c)),
      (c) => redis.lpush('node-queue', JSON.stringify(document(c))),
    ],
    lock: [
      (c) => trivet.withLock(`node-${c}`, () => {}),
      (c) => redis.set(`node-lock/${c}`, '1', 'EX', 10, 'NX').then(() => redis.del(`node-lock/${c}`)),
    ],
  };
  const calls = {
    ...(bytes === 100 && small),
    get: [(c) => trivet.get(key(c)), (c) => redis.get(key(c)).then(JSON.parse)],
    put: [(c) => trivet.put(key(c), document(c)), (c) => redis.set(key(c), JSON.stringify(document(c)))],
    list: [(c) => Array.fromAsync(trivet.list(`node/${c}/`)), (c) => getAll(keysOf(c))],
    query: [
      (c) => trivet.queryPage('node', { equal: [c] }),
      (c) => redis.zrange(`node-index/${c}`, 0, '-1').then(getAll),
    ],
    transaction: [
      (c) => trivet.transaction(async (tx) => tx.put(key(c), { ...(await tx.get(key(c))).value, at: Math.random() })),
      async (c) => {
        const [, text] = await Promise.all([own[c].watch(key(c)), own[c].get(key(c))]);
        await own[c]
          .multi()
          .set(key(c), JSON.stringify({ ...JSON.parse(text), at: Math.random() }))
          .exec();
      },
    ],
  };
  for (const [call, systems] of Object.entries(calls))
    await compare(`${call}, ${size}`, callers, callRate(300), ...systems);
}
await Promise.all([trivet.close(), ...[redis, ...own].map((each) => each.quit())]);
