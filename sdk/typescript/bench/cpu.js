// Prints the client's CPU time per call beside that of ioredis. `make sdk-check ARGS=bench` starts the servers.
import http from 'node:http';
import Redis from 'ioredis';
import { Trivet } from '../src/index.js';

const rounds = 5, callsPerRound = 2000;
const trivet = new Trivet(), redis = new Redis(Number(process.env.REDIS_PORT), '127.0.0.1');
const user = { name: 'Ann', roles: ['reader', 'writer'], notes: 'n'.repeat(200) };
const { hostname, port } = new URL(process.env.TRIVET_ENDPOINTS);

/** @type {Record<string, () => Promise<unknown>>} */
const calls = {
  'Trivet put': () => trivet.put('user', user),
  'ioredis set': () => redis.set('user', JSON.stringify(user)),
  'Trivet get': () => trivet.get('user'),
  'ioredis get': () => redis.get('user').then(JSON.parse),
  'node:http get': () => new Promise((resolve) => http.get({ hostname, port, path: '/v1/kv/user' }, (response) => response.resume().on('end', resolve))),
};

/** @type {(call: () => Promise<unknown>, callers: number) => Promise<number>} */
async function microseconds(call, callers) {
  const before = process.cpuUsage();
  let left = callsPerRound;
  await Promise.all(Array.from({ length: callers }, async () => { while (left-- > 0) await call(); }));
  const used = process.cpuUsage(before);
  return (used.user + used.system) / callsPerRound;
}

// The calls take turns, so that other load affects all alike. The median leaves out the warm-up.
const table = {};
for (const callers of [20, 1]) {
  const samples = {};
  for (let round = 0; round < rounds; round++) {
    for (const [name, call] of Object.entries(calls)) (samples[name] ??= []).push(await microseconds(call, callers));
  }
  for (const [name, costs] of Object.entries(samples)) (table[name] ??= {})[`µs, ${callers} at once`] = Math.round(costs.sort((a, b) => a - b)[rounds >> 1]);
}
console.table(table);
await Promise.all([trivet.close(), redis.quit()]);
