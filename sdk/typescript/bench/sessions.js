// Measures the requests per second of an Express page that reads or changes its session, with each store.
// `make sdk-check ARGS=bench` runs it, and it needs wrk.
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { RedisStore } from 'connect-redis';
import express from 'express';
import session from 'express-session';
import { createClient } from 'redis';
import { SessionStore } from '../src/express.js';
import { Trivet } from '../src/index.js';

const runs = 5;
const seconds = 3;
const connections = 32;
const visitors = 256;
const script = fileURLToPath(new URL('cookies.lua', import.meta.url));
const trivet = new Trivet();
const redis = await createClient({ url: `redis://127.0.0.1:${process.env.REDIS_PORT}` }).connect();

/**
 * Returns a function that measures a page.
 * @type {(store: session.Store) => Promise<(path: string, sessions: number) => Promise<number>>}
 */
async function site(store) {
  const server = express()
    .use(session({ store, secret: 'bench', resave: false, saveUninitialized: false, cookie: { maxAge: 86_400_000 } }))
    .get('/login', (req, res) => res.json((req.session.user = 'ann')))
    .get('/reads', (req, res) => res.sendStatus(req.session.user ? 200 : 401))
    .get('/writes', (req, res) => res.json((req.session.seen = Math.random())))
    .listen(0, '127.0.0.1')
    .unref();
  await once(server, 'listening');
  const url = `http://127.0.0.1:${server.address().port}`;
  const cookies = [];
  while (cookies.length < visitors) {
    const login = await fetch(`${url}/login`);
    cookies.push(login.headers.get('set-cookie').split(';')[0]);
    await login.text();
  }
  return async (path, sessions) => {
    const flags = ['-t1', `-c${connections}`, `-d${seconds}s`, '-s', script];
    const { stdout } = await promisify(execFile)('wrk', [...flags, url + path, '--', ...cookies.slice(0, sessions)]);
    if (/Non-2xx|Socket errors/.test(stdout)) throw new Error(stdout);
    return Math.round(Number(/Requests\/sec: *(\S+)/.exec(stdout)[1]));
  };
}

const sites = { trivet: await site(new SessionStore(trivet)), redis: await site(new RedisStore({ client: redis })) };
const loads = [
  ['/reads', visitors],
  ['/writes', visitors],
  ['/writes', 1],
];
for (const [path, sessions] of loads) {
  console.log(`Express ${path.slice(1)} one of ${sessions} sessions:`);
  for (const measure of Object.values(sites)) await measure(path, sessions); // warms up
  for (let run = 0; run < runs; run++) {
    const ours = await sites.trivet(path, sessions);
    const theirs = await sites.redis(path, sessions);
    console.log(`  ${ours} requests/s, ${theirs} with connect-redis, ratio ${(ours / theirs).toFixed(2)}`);
  }
}
process.exit(); // requests that wrk has left may still be running
