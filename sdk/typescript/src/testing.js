// The entry point trivet-client/testing.
/** @import { AddressInfo } from 'node:net' */
/** @import { Socket } from 'node:net' */
/** @import { Options } from './types.js' */
/**
 * @typedef {object} TestServer
 * @property {Trivet} trivet A client of the server.
 * @property {string} endpoint The server's URL, for other clients and for `TRIVET_ENDPOINTS`.
 * @property {() => Promise<void>} stop Closes the client, ends the server and deletes its data.
 */
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { Trivet } from './client.js';
import { environment } from './config.js';
import { hasCode } from './errors.js';

const startTime = 60_000;
/** Another process can take a port between its choice and its use. */
const maxStarts = 3;

/** A process that owns the server and its directory. Its input closes when the test process ends, even by SIGKILL. */
const supervisor = `
  const fs = require('node:fs');
  const dir = fs.mkdtempSync(require('node:path').join(require('node:os').tmpdir(), 'trivet-test-'));
  const flags = [...process.argv.slice(1), '--data', dir];
  const server = require('node:child_process').spawn('trivet', flags, { stdio: ['ignore', 'ignore', 'pipe'] });
  const stop = () => server.kill('SIGKILL');
  process.stderr.on('error', stop);
  server.stderr?.on('data', (text) => process.stderr.write(text));
  server.on('error', (error) => console.error('cannot run trivet, which must be in the PATH:', error.message));
  server.on('close', () => { fs.rmSync(dir, { recursive: true, force: true }); process.stdin.destroy(); });
  process.stdin.on('close', stop).resume();
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, stop);`;

/**
 * Starts an empty cluster of one member on free ports, with `trivet` from the PATH. It ignores all `TRIVET_` variables.
 * It does not keep the process alive, and ends with it at the latest. If a test runner reuses its processes, call `stop`,
 * or declare the server with `await using`.
 * @returns {Promise<TestServer & AsyncDisposable>}
 */
export async function startServer() {
  for (let starts = 1; ; starts++) {
    try {
      return await start();
    } catch (error) {
      const timedOut = error instanceof Error && hasCode(error.cause, 'unavailable');
      if (starts === maxStarts || timedOut) throw error;
    }
  }
}

/** @returns {Promise<TestServer & AsyncDisposable>} */
async function start() {
  const [api, peer] = await freeAddresses();
  const id = `test-${randomBytes(8).toString('hex')}`;
  const endpoint = `http://${api}`;
  // NODE_OPTIONS may load a debugger or a test runner's hooks.
  const env = Object.fromEntries(
    Object.entries(process.env).filter(([name]) => !/^(TRIVET_|NODE_OPTIONS$)/.test(name)),
  );
  const flags = [
    '--id',
    id,
    '--api',
    `${api}`,
    '--peer',
    `${peer}`,
    '--initial-cluster',
    `${id}=${peer}`,
    '--log-level',
    'error',
  ];
  const child = spawn(process.execPath, ['-e', supervisor, 'serve', ...flags], {
    env,
    detached: true,
    stdio: ['pipe', 'ignore', 'pipe'],
  });
  const handles = [child, /** @type {Socket} */ (child.stdin), /** @type {Socket} */ (child.stderr)];
  const exit = new AbortController();
  let log = '';
  child.stderr.setEncoding('utf8').on('data', (text) => {
    log = (log + text).slice(-4000);
  });
  const exited = once(child, 'close')
    .catch((error) => {
      log += error;
    })
    .finally(() => exit.abort());
  const trivet = new Trivet(/** @type {Options} */ ({ endpoints: endpoint, [environment]: {} }));
  const stop = async () => {
    await trivet.close();
    for (const handle of handles) handle.ref();
    child.stdin.destroy();
    await exited;
  };
  try {
    const options = { timeout: startTime, signal: exit.signal };
    const status = await trivet.request('GET', '/v1/status', options).catch((error) => {
      if (hasCode(error, 'aborted', 'unavailable')) throw error;
    });
    if (Object(status).node !== id) throw new Error(`${api} is in use by another server`);
    await trivet.get('ready', options);
  } catch (error) {
    await stop();
    throw new Error(`the test server did not start: ${log.trim() || error}`, { cause: error });
  }
  for (const handle of handles) handle.unref();
  return { trivet, endpoint, stop, [Symbol.asyncDispose]: stop };
}

async function freeAddresses() {
  const listeners = [createServer(), createServer()];
  await Promise.all(listeners.map((listener) => once(listener.listen(0, '127.0.0.1'), 'listening')));
  const addresses = listeners.map((listener) => `127.0.0.1:${/** @type {AddressInfo} */ (listener.address()).port}`);
  await Promise.all(listeners.map((listener) => once(listener.close(), 'close')));
  return addresses;
}
