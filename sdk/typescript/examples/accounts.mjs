// accounts.mjs: POST /accounts/ID/deposits/AMOUNT and GET /accounts/ID respond with the balance.
import { randomUUID } from 'node:crypto';
import { createServer } from 'node:http';
import { Trivet } from 'trivet-client';

/** @typedef {{ owner: string, balance: number, revision: number }} Account */
/** @type {Map<string, Account>} */
const cache = new Map();
/** @type {Map<string, Promise<unknown>>} */
const turns = new Map();
const trivet = new Trivet();

/** Handles one request at a time for each key. @type {<T>(key: string, work: () => Promise<T>) => Promise<T>} */
function inTurn(key, work) {
  const turn = (turns.get(key) ?? Promise.resolve()).then(work, work);
  turns.set(key, turn);
  return turn.finally(() => turns.get(key) === turn && turns.delete(key));
}

/** @type {(key: string, owner: string) => Promise<Account>} */
async function load(key, owner) {
  const cached = cache.get(key);
  if (cached?.owner === owner) return cached;
  const item = await trivet.get(key);
  const account = { owner, balance: Number(item?.value ?? 0), revision: item?.modRevision ?? 0 };
  if (cache.size >= 100_000) cache.clear();
  cache.set(key, account);
  return account;
}

/** @type {(key: string, owner: string, amount: number, record: string) => Promise<[number, unknown]>} */
async function deposit(key, owner, amount, record) {
  const old = await load(key, owner);
  const balance = old.balance + amount;
  cache.delete(key); // a write that fails may still be applied
  const { succeeded, revision, results } = await trivet.txn(
    {
      if: [
        { key, target: 'mod_revision', op: '==', number: old.revision },
        { key: record, target: 'mod_revision', op: '==', number: 0 },
      ],
      then: [
        { op: 'put', key, json: balance },
        { op: 'put', key: record, json: [amount, balance], ttl: '10m', ttl_pauses: true },
      ],
      else: [{ op: 'get', key: record }],
    },
    { guard: owner },
  );
  if (succeeded) {
    cache.set(key, { owner, balance, revision });
    return [200, balance];
  }
  const earlier = results[0]?.json; // the record, if this request is a retry
  if (!Array.isArray(earlier)) return [503, 'the account has changed: try again'];
  return earlier[0] === amount ? [200, earlier[1]] : [422, 'the Idempotency-Key belongs to another deposit'];
}

/** @type {(request: import('node:http').IncomingMessage) => Promise<[number, unknown]>} */
async function handle({ method, url = '', headers }) {
  if (url === '/healthz') return [200, 'ok'];
  const [, id, amount] = /^\/accounts\/([\w-]{1,64})(?:\/deposits\/(\d{1,9}))?$/.exec(url) ?? [];
  if (!id || method !== (amount ? 'POST' : 'GET')) return [404, 'not found'];
  const owner = headers['trivet-owner'];
  if (typeof owner !== 'string') return [503, 'the account has no owner'];
  const key = `accounts/${id}`;
  const record = `requests/${id}/${headers['idempotency-key'] || randomUUID()}`;
  return inTurn(key, async () =>
    amount ? deposit(key, owner, Number(amount), record) : [200, (await load(key, owner)).balance],
  );
}

const address = new URL(`http://${process.argv[2]}`);
createServer(async (request, response) => {
  const [status, body] = await handle(request).catch((error) => /** @type {const} */ ([503, String(error)]));
  response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body));
}).listen(Number(address.port), address.hostname);
