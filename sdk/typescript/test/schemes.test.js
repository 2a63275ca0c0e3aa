// An API token never travels in the clear to an endpoint without a scheme. These tests need the secured member of client.test.js.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import net from 'node:net';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { Trivet } from '../src/index.js';

const member = new URL(process.env.TRIVET_ENDPOINTS);
const token = readFileSync(`${process.env.TRIVET_CERTS}/token`, 'utf8').trim();

async function listen(t, server) {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close());
  return `127.0.0.1:${server.address().port}`;
}

test('switches to HTTPS before it sends the token', async (t) => {
  let wire = '';
  const relay = net.createServer((caller) => {
    const upstream = net.connect(member.port, member.hostname);
    caller.on('data', (data) => (wire += data.toString('latin1')));
    caller.pipe(upstream).pipe(caller);
    for (const end of [caller, upstream]) end.on('error', () => (caller.destroy(), upstream.destroy()));
  });
  const address = await listen(t, relay);
  // Node reads the system's CAs only when it starts.
  const env = { TRIVET_TOKEN: token, NODE_EXTRA_CA_CERTS: `${process.env.TRIVET_CERTS}/ca.crt` };
  const program = `
    import { Trivet } from '${import.meta.resolve('../src/index.js')}';
    const key = crypto.randomUUID();
    for (const endpoints of ['${address}', '${address},${address}']) {
      for (const call of [
        (trivet) => trivet.add(key),
        (trivet) => trivet.request('HEAD', '/v1/kv/' + key),
        (trivet) => trivet.put(key + '/large', Buffer.alloc(900_000), { idempotencyKey: key }),
      ]) {
        const trivet = new Trivet(endpoints);
        await Promise.all([1, 2, 3].map(() => call(trivet)));
        await trivet.close();
      }
    }
    process.stdout.write(String((await new Trivet('${address}').get(key)).value));`;
  const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '-e', program], { env });
  assert.equal(stdout, '6');
  assert.ok(wire.includes('HTTP/1.1') && !wire.includes(token));
});

test('keeps an explicit scheme', async (t) => {
  const trivet = new Trivet(`http://${member.host}`);
  t.after(() => trivet.close());
  await assert.rejects(trivet.get('k'), { code: 'https_required' });
});
