// The choice of a member. These tests need no member.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:http';
import net from 'node:net';
import { test } from 'node:test';
import { environment } from '../src/config.js';
import { Trivet } from '../src/index.js';
import { shuffled, Survey } from '../src/survey.js';

const hour = 3600;

/** Returns seeded numbers between 0 and 1. */
function generator(seed) {
  return () => (seed = (seed * 48271) % 2147483647) / 2147483647;
}

/** Simulates a client that makes a call every second. `roundTrip` gets a member's place in the client's order. */
function simulated(t, roundTrip) {
  let time = 0;
  performance.now = () => time; // a mock would record every call
  t.after(() => delete performance.now);
  const members = [0, 1, 2].map((place) => ({ place, roundTrip: async () => roundTrip(place) }));
  const survey = new Survey(members);
  return {
    failOver: (place) => (survey.current = members[place]),
    /** Returns the members to which the surveys move the client. */
    async run(seconds, moved = () => {}) {
      const moves = [];
      for (let i = 0; i < seconds; i++, time += 1000) {
        const before = survey.current;
        await survey.runIfDue();
        if (survey.current === before) continue;
        moves.push(survey.current.place);
        moved();
      }
      return moves;
    },
  };
}

test('every order of the endpoints is about equally likely', (t) => {
  t.mock.method(Math, 'random', generator(1));
  const orders = Map.groupBy(Array(1200).keys(), () => shuffled(['a', 'b', 'c']).join());
  assert.equal(orders.size, 6);
  for (const { length } of orders.values()) assert.ok(length > 150, String(length));
});

test('moves to the first member that is ready and near', async (t) => {
  for (const [distances, moves] of [
    [[0.3, 0.1, 0.2], []],
    [[1.2, 0.3, 0.2], [1]],
    [[1.2, 1.2, 0.2], [2]],
    [[33, 30, 31], []],
    [[1.2, undefined, 0.2], [2]],
    [[undefined, 0.2, 0.2], []], // that is for the failover to decide
  ]) {
    assert.deepEqual(await simulated(t, (place) => distances[place]).run(100), moves, String(distances));
  }
});

test('noise rarely moves a client, whether in one zone or in three', async (t) => {
  const random = generator(7);
  for (const noise of [0.1, 1, 5, 50]) {
    for (const distances of [
      [0.3, 0.2, 0.2],
      [1.2, 0.2, 1.2],
    ]) {
      const moves = await simulated(t, (place) => distances[place] - noise * Math.log(random())).run(hour);
      const tolerated = distances[0] > 1 && noise > 0.1 ? 36 : 2; // the noise hides the zones
      assert.ok(moves.length <= tolerated, `${moves.length} moves with ${noise} ms of noise and ${distances}`);
    }
  }
});

test('returns to its member once that is ready again, and leaves one that has become distant', async (t) => {
  const distances = [0.2, 0.2, 0.2];
  const client = simulated(t, (place) => distances[place]);
  await client.run(100);
  distances[0] = undefined;
  client.failOver(1);
  assert.deepEqual(await client.run(100), []);
  distances[0] = 0.2;
  assert.deepEqual(await client.run(11), [0]);
  distances[0] = 20;
  assert.deepEqual(await client.run(100), [1]);
});

test('returns ever more rarely to a member that is ready but fails calls', async (t) => {
  const client = simulated(t, () => 0.2);
  client.failOver(1);
  assert.equal((await client.run(hour, () => client.failOver(1))).length, 15);
});

test('a failover during a survey wins', async (t) => {
  const client = simulated(t, (place) => {
    client.failOver(2);
    return [5, 0.2, 5][place];
  });
  assert.deepEqual(await client.run(5), [2]);
});

test('a client returns to a member that was not ready, and then stays', { timeout: 60_000 }, async (t) => {
  let time = 0;
  let restarting = true;
  t.mock.method(performance, 'now', () => time);
  t.mock.method(Math, 'random', () => 0); // keeps the order of the endpoints
  const endpoints = [];
  for (const member of [0, 1]) {
    const server = createServer((_, response) =>
      response.writeHead(member === 0 && restarting ? 503 : 200).end(String(member)),
    );
    await once(server.listen(0, '127.0.0.1'), 'listening');
    t.after(() => server.close().closeAllConnections());
    endpoints.push(`http://127.0.0.1:${server.address().port}`);
  }
  const trivet = new Trivet({ endpoints });
  t.after(() => trivet.close());
  const member = async () => Number(await trivet.getBytes('key'));
  for (let i = 0; i < 20; i++) assert.equal(await member(), 1);
  restarting = false;
  time += 10_000;
  for (let calls = 0; (await member()) === 1; calls++) assert.ok(calls < 5000);
  for (let i = 0; i < 20; i++) assert.equal(await member(), 0);
});

test('an endpoint that drops packets does not keep a finished process alive', async (t) => {
  // This process accepts nothing during spawnSync, so the kernel ignores connections once the backlog is full.
  const hole = createServer();
  await once(hole.listen({ port: 0, host: '127.0.0.1', backlog: 1 }), 'listening');
  t.after(() => hole.close().closeAllConnections());
  const { port } = hole.address();
  const script = `
    import { once } from 'node:events';
    import { createServer } from 'node:http';
    import net from 'node:net';
    import { Trivet } from ${JSON.stringify(import.meta.resolve('../src/index.js'))};
    const backlog = Array.from({ length: 8 }, () => net.connect(${port}, '127.0.0.1').on('error', () => {}));
    await once(backlog[0], 'connect');
    for (const socket of backlog) socket.destroy();
    net.Socket.prototype.setTimeout = function () { return this; }; // the process must not wait for these timeouts
    Math.random = () => 0; // keeps the order of the endpoints
    const member = createServer((_, response) => response.end('value')).on('connection', (socket) => socket.unref());
    await once(member.listen(0, '127.0.0.1').unref(), 'listening');
    const endpoints = [${port}, member.address().port].map((port) => 'http://127.0.0.1:' + port);
    const trivet = new Trivet({ endpoints, timeout: 50_000 });
    await trivet.getBytes('key');
    const now = performance.now.bind(performance);
    performance.now = () => now() + 20_000; // starts a survey
    console.log(String(await trivet.getBytes('key')));`;
  const child = spawnSync(process.execPath, ['--input-type=module', '-e', script], { timeout: 60_000 });
  assert.deepEqual([child.status, String(child.stdout)], [0, 'value\n'], String(child.stderr));
});

test('a client without endpoints stays at the first default port', async (t) => {
  t.mock.method(performance, 'now', () => 0); // nothing stalls
  let rank = 1;
  t.mock.method(Math, 'random', () => (rank /= 2)); // a shuffle would reverse the endpoints
  const server = createServer((_, response) => response.end());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close().closeAllConnections());
  const connect = t.mock.method(net, 'connect', () => net.createConnection(server.address().port, '127.0.0.1'));
  await using trivet = new Trivet({ [environment]: {} });
  const survey = t.mock.method(Survey.prototype, 'runIfDue');
  await trivet.getBytes('key');
  assert.deepEqual(new Set(connect.mock.calls.map((call) => call.arguments[0].port)), new Set([7071]));
  assert.equal(survey.mock.callCount(), 0);
});
