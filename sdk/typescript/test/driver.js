// Runs the commands of jepsen-lite/sdk, which describes them, with this client.
import dns from 'node:dns';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { Trivet } from '../src/index.js';

const { random } = Math;
if (!process.env.DRIVER_SHUFFLES_ENDPOINTS) Math.random = () => 0;
const trivet = new Trivet({ timeout: 60_000 });
Math.random = random;
const state = { mirror: {}, changes: [], snapshots: 0, runs: {}, updates: 0, failures: [] };
const finish = new AbortController();
let lock, held;
const describe = (error) => ({ code: error.code, outcome: error.outcome, message: String(error) });

async function follow(prefix) {
  for await (const update of trivet.watch({ prefix })) {
    if (update.type === 'snapshot') [state.mirror, state.snapshots] = [{}, state.snapshots + 1];
    else state.changes.push(update.revision);
    for (const item of update.items ?? update.events) state.mirror[item.key] = item.modRevision;
  }
}

async function handle(name, job) {
  state.runs[job.id] = (state.runs[job.id] ?? 0) + 1;
  if (job.value === 'hold') {
    held = job;
    await Promise.race([once(finish.signal, 'abort'), once(job.signal, 'abort')]);
    job.signal.throwIfAborted();
  }
  await job.done([{ op: 'add', key: `${name}/${job.value}`, delta: 1 }]);
}

const commands = {
  async get({ key, timeout_ms: timeout }) { if (!await trivet.get(key, { timeout })) throw new Error(`${key} is missing`); },
  put: ({ key, value, timeout_ms: timeout, options }) => trivet.put(key, value, { timeout, ...options }),
  add: ({ key, timeout_ms: timeout, cancel_ms: cancel, options }) => trivet.add(key, 1, { timeout, signal: cancel && AbortSignal.timeout(cancel), ...options }),
  together: async ({ calls }) => ({ errors: await Promise.all(calls.map((call) => commands[call.op](call).then(() => null, describe))) }),
  bytes: ({ key }) => trivet.getBytes(key),
  touch: ({ key }) => trivet.touch(key),
  update({ key, value: nested }) {
    return trivet.update(key, async (n = 0) => {
      state.updates++;
      if (nested) nested = void await commands.update({ key });
      return n + 1;
    });
  },
  enqueue: ({ key }) => trivet.enqueue(key, 'jobs'),
  async lock({ key }) { await (await trivet.lock(key, { wait: Infinity, ttl: 60_000 })).release(); },
  async hold({ key, ttl_ms: ttl }) {
    const record = (error) => state.failures.push(String(error));
    follow(`${key}/`).catch(record);
    lock = await trivet.lock(key, { ttl });
    await trivet.enqueue(key, 'hold', { group: 'held' });
    trivet.work(key, (job) => handle(key, job), { concurrency: 4, visibility: ttl }).catch(record);
  },
  resolve({ value }) {
    const { lookup } = dns;
    dns.lookup = (_, ...rest) => lookup(value, ...rest);
  },
  async close({ key, count }) {
    const other = new Trivet({ timeout: 60_000 });
    await Promise.all([...Array.from({ length: count }, () => other.add(key)), other.close()]);
  },
  async finish({ key }) {
    finish.abort();
    await trivet.put(`${key}/guarded`, 1, { guard: lock });
  },
  state: () => ({ ...state, lock_lost: lock?.signal.aborted, job_started: Boolean(held), job_canceled: held?.signal.aborted }),
};

createInterface(process.stdin).on('close', () => process.exit()).on('line', async (line) => {
  const command = JSON.parse(line), response = { id: command.id };
  if (command.deadline_ms) command.timeout_ms = command.deadline_ms - Date.now();
  try {
    const result = await commands[command.op](command);
    if (command.op === 'state' || command.op === 'together') response.state = result;
  } catch (error) {
    response.error = describe(error);
  }
  console.log(JSON.stringify(response));
});
