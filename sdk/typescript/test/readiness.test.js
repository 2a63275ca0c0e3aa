import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Member } from '../src/member.js';

test('a member whose slow responses have raised the patience still has one second to answer a probe', (t) => {
  let time = 0;
  let answer;
  t.mock.method(performance, 'now', () => time);
  const member = new Member(new URL('http://127.0.0.1'), { endpoints: [] });
  t.mock.method(member, 'probe', (report) => (answer = report));
  const patience = 4000;

  assert.equal(member.ready(patience), true);
  time = 900;
  assert.equal(member.ready(patience), true);
  time = 1100;
  assert.equal(member.ready(patience), false);
  answer({ response: {}, began: 0 });
  assert.equal(member.ready(patience), true);
});
