// A host name with the addresses of several members.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import dns from 'node:dns';
import { once } from 'node:events';
import { mkdtempDisposableSync, readFileSync } from 'node:fs';
import http from 'node:http';
import https from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { environment } from '../src/config.js';
import { Trivet } from '../src/index.js';

const addresses = ['127.0.0.1', '127.0.0.2'].map((address) => ({ address, family: 4 }));
const options = { timeout: 60_000, skip: process.platform !== 'linux' && 'it needs a second loopback address' };

for (const [scheme, module] of Object.entries({ http, https })) {
  test(`a client leaves a hung address over ${scheme}`, options, async (t) => {
    using dir = mkdtempDisposableSync(join(tmpdir(), 'trivet-'));
    const certs = join(dir.path, 'certs');
    execFileSync('trivet', ['cert', 'init', '--dir', certs, 'n1=members.test'], { stdio: 'ignore' });
    const [cert, key] = ['api.crt', 'api.key'].map((name) => readFileSync(join(certs, 'n1', name)));
    let port = 0;
    for (const serve of [() => {}, (_, response) => response.end('value')]) {
      const server = module.createServer({ cert, key }, serve).listen(port, addresses[Math.sign(port)].address);
      t.after(() => server.close().closeAllConnections());
      await once(server, 'listening');
      ({ port } = server.address());
    }
    t.mock.method(dns, 'lookup', (_host, _options, done) => setImmediate(done, null, addresses));
    const settings = { ca: join(certs, 'n1', 'ca.crt'), timeout: 20_000, [environment]: {} };
    await using trivet = new Trivet(`${scheme}://members.test:${port}`, settings);
    assert.equal(String(await trivet.getBytes('key')), 'value');
  });
}
