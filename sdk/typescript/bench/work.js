// Prints the seconds that one work of tools/bench/clients takes. The arguments are the endpoints, the work and a number.
import Redis from 'ioredis';
import { Trivet } from '../src/index.js';

const [endpoints, work] = process.argv.slice(2);
const n = Number(process.argv[4]);
const redis = work === 'redis' ? new Redis(endpoints) : undefined;
const trivet = redis ? undefined : new Trivet({ endpoints, timeout: 60_000 });
const customer = () => `c${Math.floor(Math.random() * n)}`;
const start = '2026-03-01T00:00:00Z';
/** @type {import('../src/types.js').Condition} */
const cheap = ['/cents', '<', 10_000];

/** @type {Record<string, [warmUp: number, times: number, call: () => unknown]>} */
const works = {
  positional: [1000, 2000, () => trivet?.queryPage('customer', { equal: [customer()], start, limit: 20 })],
  where: [
    1000,
    2000,
    () =>
      trivet?.queryPage('customer', {
        where: [
          ['/customer', '==', customer()],
          ['/created', '>=', start],
        ],
        limit: 20,
      }),
  ],
  count: [0, n, () => trivet?.count('orders/', { where: [['/status', '==', 'paid'], cheap] })],
  patch_all: [0, 1, () => trivet?.patchAll('orders/', { turn: n }, { where: [cheap] })],
  get: [1000, n, () => trivet?.get('zones')],
  bounded: [1000, n, () => trivet?.get('zones', { maxStaleness: 100 })],
  redis: [1000, n, async () => JSON.parse(String(await redis?.get('zones')))],
};
const [warmUp, times, call] = works[work];
for (let i = 0; i < warmUp; i++) await call();
const began = performance.now();
for (let i = 0; i < times; i++) await call();
console.log((performance.now() - began) / 1000);
redis?.disconnect();
await trivet?.close();
