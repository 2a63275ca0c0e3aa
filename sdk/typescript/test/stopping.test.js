// Members that close their connections. These tests need no member.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { test } from 'node:test';
import { Trivet } from '../src/index.js';

/**
 * Makes 200 calls to two mock members, and returns how many each served. `closes` decides for the nth call of a
 * member. The clock stands still, so that no later probe or rival can move the client.
 */
async function served(t, closes, { down, proxied } = {}) {
  t.mock.method(performance, 'now', () => 0);
  t.mock.method(Math, 'random', () => 0); // keeps the order of the endpoints
  const calls = [0, 0];
  const endpoints = [];
  for (const member of [0, 1]) {
    const server = createServer(({ url }, response) => {
      if (member === down) return response.destroy();
      if (url !== '/readyz') calls[member]++;
      if (closes(member, calls[member])) {
        response.setHeader('connection', 'close');
        if (!proxied) response.setHeader('trivet-stopping', 'true');
      }
      response.end();
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    t.after(() => server.close().closeAllConnections());
    endpoints.push(`http://127.0.0.1:${server.address().port}`);
  }
  const trivet = new Trivet({ endpoints });
  for (let i = 0; i < 200; i++) await trivet.getBytes('key');
  await trivet.close();
  return calls;
}

test('leaves a member that begins to close its connections, without waiting for its probe', async (t) => {
  assert.deepEqual(await served(t, (member, n) => member === 0 && n > 20), [21, 179]);
});

test('stays at a closing member if the other is down', async (t) => {
  assert.deepEqual(await served(t, (_, n) => n > 20, { down: 1 }), [200, 0]);
});

test('stays behind a proxy that closes every connection', async (t) => {
  assert.deepEqual(await served(t, () => true, { proxied: true }), [200, 0]);
});

test('stays behind a proxy that closes some connections in a row', async (t) => {
  assert.deepEqual(await served(t, (_, n) => n % 10 < 3, { proxied: true }), [200, 0]);
});
