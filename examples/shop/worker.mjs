// The Go client's Queue.Work, over the HTTP API.
import { setTimeout as sleep } from 'node:timers/promises';

// Permanent makes a job a dead letter without further attempts.
export class Permanent extends Error {}
class Interrupted extends Error {}

// work calls handle(job, signal) for each job until stop is aborted. The operations that it returns
// commit with the acknowledgment. post(path, body) sends a request. Durations are in milliseconds.
export async function work(post, queue, handle, { stop, concurrency = 1, maxAttempts = 25, visibility = 30_000, timeout = 1_800_000, grace = 20_000 }) {
  const path = `queues/${encodeURIComponent(queue)}`, running = new Map(); // AbortController → its run
  const stopped = new Promise((resolve) => stop.addEventListener('abort', resolve));
  let expired = false;
  stopped.then(() => sleep(grace, null, { ref: false })).then(() => {
    expired = true;
    for (const run of running.keys()) run.abort(new Interrupted('shutdown'));
  });

  // persist outlasts an outage. The receipt keeps a request from taking effect twice.
  async function persist(...request) {
    for (;; await sleep(1000)) {
      try { return await post(...request); } catch (error) { if (error.retryable === false || expired) throw error; }
    }
  }

  function outcome(job, error) {
    if (error instanceof Interrupted) return { refund: true };
    if (error instanceof Permanent || job.attempt >= maxAttempts) return { error: String(error), dead: true };
    const backoff = Math.min(1000 * 2 ** (job.attempt - 1), 3_600_000);
    return { error: String(error), delay: `${Math.ceil(backoff * (1 + Math.random() / 4))}ms` };
  }

  async function attempt(job, run) {
    const { id, receipt } = job, jobPath = `${path}/jobs/${encodeURIComponent(id)}`;
    const lose = () => run.abort(new Interrupted('the job may be lost'));
    const cancel = new AbortController(), limit = setTimeout(() => cancel.abort(new Error('timed out')), timeout);
    const { signal } = cancel;
    run.signal.addEventListener('abort', () => cancel.abort(run.signal.reason));
    let extended = performance.now();
    const heartbeat = setInterval(() => {
      const sent = performance.now();
      if (job.group && sent - extended > visibility * 0.7) lose(); // before another worker can get it
      post(`${jobPath}/extend`, { receipt }).then(() => { extended = Math.max(extended, sent); }, (error) => error.code === 'job_lost' && lose());
    }, visibility / 4);
    try {
      if (stop.aborted) throw new Interrupted('shutdown');
      const ops = await new Promise((resolve, reject) => {
        // An aborted handler has three seconds to return. After a timeout, its group waits as long as it takes.
        (job.group ? run.signal : signal).addEventListener('abort', () => setTimeout(reject, 3000, signal.reason).unref());
        Promise.resolve(handle(job, signal)).then(resolve, (error) => reject(signal.reason ?? error));
      });
      JSON.stringify(ops); // persist would retry this error forever
      await persist('txn', { then: [{ op: 'ack', queue, id, receipt }, ...(ops ?? [])] });
    } catch (error) {
      console.error(`job ${id}, attempt ${job.attempt}: ${error}`);
      await persist(`${jobPath}/nack`, { receipt, ...outcome(job, error) }).catch(() => {}); // then it times out
    } finally {
      clearInterval(heartbeat);
      clearTimeout(limit);
    }
  }

  const slots = new Set();
  while (!stop.aborted) {
    try {
      // Aborting a receive can strand a job, so waits are short and run to their end.
      const { jobs } = await post(`${path}/receive?values=json&timeout=2s`, {
        limit: Math.min(concurrency - slots.size, 100), wait: '2s', visibility: `${visibility}ms`, max_attempts: maxAttempts,
      });
      for (const job of jobs) {
        const run = new AbortController();
        running.set(run, attempt(job, run).finally(() => running.delete(run)));
        // A handler that ignores its timeout holds up its group, but gives up its slot.
        let overdue;
        const slot = Promise.race([running.get(run), new Promise((resolve) => { overdue = setTimeout(resolve, timeout + 3000); })])
          .finally(() => { clearTimeout(overdue); slots.delete(slot); });
        slots.add(slot);
        if (job.suspect) await Promise.race([running.get(run), sleep(visibility, null, { ref: false })]);
      }
      if (slots.size === concurrency) await Promise.race(slots);
    } catch (error) {
      console.error(`receive: ${error}`);
      await sleep(1000);
    }
  }
  await Promise.all(running.values());
}
