// How the client reads a response. These tests need no member.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parse } from '../src/encoding.js';
import { headerOf } from '../src/headers.js';

test('a header is found in any case, also if a proxy has split it', () => {
  const rawHeaders = ['Trivet-Recovered-From', 'a', 'Vary', 'Date', 'TRIVET-RECOVERED-FROM', 'b', 'Etag', ''];
  const found = ['trivet-recovered-from', 'date', 'etag'].map((name) => headerOf({ rawHeaders }, name));
  assert.deepEqual(found, ['a, b', undefined, '']);
});

test('an integer beyond 2^53 is exact wherever it stands', () => {
  for (const n of [2n ** 53n + 1n, -(2n ** 53n) - 1n, 10n ** 16n + 1n]) {
    const parsed = [`${n}`, `[${n}]`, `[0,${n}]`, `{"n":${n}}`, `{"n": ${n}}`].map(parse);
    assert.deepEqual(parsed, [n, [n], [0, n], { n }, { n }]);
  }
});
