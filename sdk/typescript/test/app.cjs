// The Express application of TestFrameworks in jepsen-lite/sdk, which describes its routes.
const { setTimeout: sleep } = require('node:timers/promises');
const express = require('express');
const { Trivet } = require('trivet-client');

const trivet = new Trivet({ timeout: 60_000 }), name = process.env.APP, ttl = 15_000, app = express();

async function awaitFinish() {
  while (!await trivet.get('finish')) await sleep(200);
}

app.post('/ready', (_, response) => response.end());

app.post('/write/:id', async ({ params: { id } }, response) => {
  await trivet.put(`${name}/items/${id}`, id);
  response.json(await trivet.add(`${name}/count`));
});

app.post('/lock', async (_, response) => {
  const guard = await trivet.lock(name, { ttl });
  await trivet.put(`${name}/locked`, 1, { guard });
  await awaitFinish();
  await trivet.put(`${name}/guarded`, 1, { guard });
  guard.signal.throwIfAborted();
  await guard.release();
  response.end();
});

app.post('/watch', async (_, response) => {
  const keys = [];
  for await (const update of trivet.watch({ prefix: `${name}/items/` })) {
    if (update.type === 'snapshot') await trivet.put(`${name}/watching`, 1);
    else keys.push(...update.events.map(({ key }) => key));
    if (keys.at(-1) === `${name}/items/end`) break;
  }
  response.json(keys);
});

app.post('/job', async (_, response) => {
  const stop = new AbortController();
  await trivet.enqueue(name, 'job');
  await trivet.work(name, async (job) => {
    await trivet.add(`${name}/runs`);
    await awaitFinish();
    await job.done([{ op: 'add', key: `${name}/done`, delta: 1 }]);
    stop.abort();
  }, { visibility: ttl, signal: stop.signal });
  response.end();
});

trivet.put(`${name}/started`, 1).then(() => app.listen(Number(process.argv[2]), '127.0.0.1'));
