// make pool-check loads this before examples/accounts.mjs, to stop a request before or after its commit, or to let it
// block the process. The header and the output are those of jepsen-lite/poolcheck/bankservices.go.
import { AsyncLocalStorage } from 'node:async_hooks';
import { subscribe } from 'node:diagnostics_channel';
import { Trivet } from 'trivet-client';

const address = process.argv[2];
const requests = new AsyncLocalStorage();
const held = new Set();

subscribe('http.server.request.start', ({ request: { headers } }) => {
  if (headers['demo-hold'] === 'block') {
    console.log('blocked');
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
  }
  requests.enterWith({ id: headers['demo-id'], at: headers['demo-hold'] });
});

async function hold({ id, at }, point, response) {
  if (at !== `${point} ${address}` || held.has(id)) return;
  held.add(id);
  const resumed = new Promise((resolve) => process.once('SIGCONT', resolve));
  console.log(`holding ${id}: ${response}`);
  await resumed;
}

const txn = Trivet.prototype.txn;
Trivet.prototype.txn = async function (body, options) {
  const request = requests.getStore();
  await hold(request, 'before', '');
  try {
    const result = await txn.call(this, body, options);
    await hold(request, 'after', body.then[0].json);
    return result;
  } catch (error) {
    if (request.at) console.log(`finished ${request.id} ${error.problem?.status}`);
    throw error;
  }
};
