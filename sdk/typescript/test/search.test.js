// The probes that precede a new client's first call.
import assert from 'node:assert/strict';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import http from 'node:http';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { environment } from '../src/config.js';
import { Trivet } from '../src/index.js';

/** Returns the endpoint of a cluster in which every key has the cluster's ID as its value. */
async function memberOf(t, cluster) {
  const server = http
    .createServer((_, response) => response.setHeader('trivet-cluster', cluster).end(cluster))
    .listen(0, '127.0.0.1');
  t.after(() => server.close().closeAllConnections());
  await once(server, 'listening');
  return `http://127.0.0.1:${server.address().port}`;
}

test('a process that is busy during the first handshake still uses its first endpoint', async (t) => {
  await using trivet = new Trivet([await memberOf(t, 'ours'), await memberOf(t, 'theirs')], {
    timeout: 60_000,
    [environment]: {},
  });
  const stall = () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1100);
  subscribe('net.client.socket', function stallOnce({ socket }) {
    unsubscribe('net.client.socket', stallOnce);
    socket.once('connectionAttempt', () => process.nextTick(stall));
  });
  await setImmediate(); // timers now run before the event loop sees the end of the handshake
  assert.equal(String(await trivet.getBytes('key')), 'ours');
});
