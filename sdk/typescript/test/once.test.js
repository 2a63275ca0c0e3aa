// The JavaScript values in a request that is applied once. These tests need the same member as client.test.js.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { after, describe, test } from 'node:test';
import { Trivet } from '../src/index.js';

const timeout = 60_000;
const trivet = new Trivet({ timeout });
const other = new Trivet({ timeout });
after(() => Promise.all([trivet.close(), other.close()]));

const never = () => assert.fail('the function was called');

/** Returns a new request, the key of its record, and a key for it to change. */
function newRequest() {
  const key = randomUUID();
  const once = { prefix: `${key}/requests/`, key: 'a', request: 'POST /café' };
  return { once, record: `${once.prefix}a`, key };
}

describe('updateOnce', { timeout: 120_000 }, () => {
  test('returns the same decoded result at first and in a replay', async () => {
    const big = 12345678901234567890n;
    for (const [result, decoded] of [
      [undefined, null],
      [0, 0],
      [
        [new Date(0), big],
        [new Date(0).toJSON(), big],
      ],
    ]) {
      const { once } = newRequest();
      assert.deepEqual(await trivet.updateOnce(once, [], (values) => ({ values, result })), decoded);
      assert.deepEqual(await other.updateOnce(once, [], never), decoded);
    }
  });

  test('keeps the text of numbers', async () => {
    const { once, key } = newRequest();
    await trivet.put(key, Buffer.from('{"a":0.10000000000000000001,"b":1.0,"n":1}'));
    await trivet.updateOnce(once, [key], ([value]) => ({ values: [{ ...value, n: 2 }] }));
    assert.equal(String(await trivet.getBytes(key)), '{"a":0.10000000000000000001,"b":1.0,"n":2}');
  });

  test('writes nothing if its result has no JSON form', async () => {
    const { once, record, key } = newRequest();
    await trivet.put(key, 1);
    for (const result of [new Set(), never, '\ud83d']) {
      await assert.rejects(
        trivet.updateOnce(once, [key], () => ({ values: [2], result })),
        TypeError,
      );
    }
    assert.deepEqual(
      (await trivet.getMany([key, record])).map((item) => item?.value),
      [1, undefined],
    );
  });
});
