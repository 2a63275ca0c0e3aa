// Prints rows of calls per second beside ioredis and BullMQ. `make sdk-check ARGS=bench-rates` starts the servers.
import { Queue, Worker } from 'bullmq';
import Redis from 'ioredis';
import { Trivet } from '../src/index.js';
import { callRate, compare, together } from './compare.js';

const keys = 2000;
const connection = { host: '127.0.0.1', port: Number(process.env.REDIS_PORT) };
const trivet = new Trivet();
const redis = new Redis(connection);
const document = { name: 'x'.repeat(200), size: 4 };
const key = () => `k/${Math.floor(Math.random() * keys)}`;

/**
 * Enqueues jobs and then runs them. `work` starts a worker, and returns the function that stops it.
 * @type {(callers: number, system: {enqueue: () => Promise<unknown>, work: (handler: () => Promise<void>) => () => Promise<void>}) => Promise<number>}
 */
async function jobRate(callers, { enqueue, work }) {
  const began = performance.now();
  const jobs = callers > 1 ? 10_000 : 1000;
  let [unsent, unfinished] = [jobs, jobs];
  await together(callers, async () => {
    while (unsent-- > 0) await enqueue();
  });
  let stop, ended;
  await new Promise((resolve) => {
    stop = work(async () => {
      if (--unfinished === 0) resolve((ended = performance.now()));
    });
  });
  await stop();
  return (jobs * 1000) / (ended - began);
}

for (let i = 0; i < keys; i++)
  await Promise.all([trivet.put(`k/${i}`, document), redis.set(`k/${i}`, JSON.stringify(document))]);
const calls = {
  get: [() => trivet.get(key()), () => redis.get(key()).then(JSON.parse)],
  put: [() => trivet.put(key(), document), () => redis.set(key(), JSON.stringify(document))],
  add: [() => trivet.add(`n/${key()}`), () => redis.incr(`n/${key()}`)],
};
for (const callers of [64, 1]) {
  for (const [name, systems] of Object.entries(calls)) await compare(name, callers, callRate(1000), ...systems);
}

const queue = new Queue('q', { connection });
for (const concurrency of [64, 1])
  await compare(
    'job',
    concurrency,
    jobRate,
    {
      enqueue: () => trivet.enqueue('q', document),
      work(handler) {
        const stop = new AbortController();
        const working = trivet.work('q', handler, { signal: stop.signal, concurrency });
        return () => {
          stop.abort();
          return working;
        };
      },
    },
    {
      enqueue: () => queue.add('job', document, { removeOnComplete: true }),
      work(handler) {
        const worker = new Worker('q', handler, { connection, concurrency });
        return () => worker.close();
      },
    },
  );
await Promise.all([trivet.close(), redis.quit(), queue.close()]);
