// What the tests of the Express stores share.
import { once } from 'node:events';

/**
 * Serves an application until the end of the test, and returns a function that requests a path.
 * @param {import('node:test').TestContext} t
 * @param {import('express').Express} app
 * @returns {Promise<(path: string, cookie?: string) => Promise<Response>>}
 */
export async function listen(t, app) {
  const server = app.set('env', 'test').listen(0, '127.0.0.1');
  t.after(() => server.close().closeAllConnections());
  await once(server, 'listening');
  return async (path, cookie = '') => {
    const response = await fetch(`http://127.0.0.1:${server.address().port}${path}`, { headers: { cookie } });
    await response.clone().arrayBuffer(); // the last byte follows the session's write
    return response;
  };
}

/** @type {(trivet: import('../src/index.js').Trivet, prefix: string, bytes: number) => Promise<void>} */
export async function setQuota(trivet, prefix, bytes) {
  await trivet.request('PUT', '/v1/quotas', { query: { prefix }, body: { limit_bytes: bytes } });
}
