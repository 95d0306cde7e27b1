// Which keepers a request asks, and which answer it takes.

import assert from 'node:assert/strict';
import { EventEmitter } from 'node:events';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { Calls } from '../dist/adapter/recovery/calls.js';
import { KeeperRequest } from '../dist/adapter/recovery/keeper-request.js';

function begin(...uids) {
  const [answer, results] = [{}, []];
  const request = new KeeperRequest(uids, (uid, take) => (answer[uid] = take), (result) => results.push(result));
  request.askNext();
  return { answer, results, wait: (ms, ...heard) => request.wait(ms, new Set(heard)) };
}

test('a silent keeper is passed over, but a busy one is not', () => {
  const { answer, results, wait } = begin('a', 'b');
  assert.deepEqual([wait(200), wait(5_000, 'a'), wait(200), 'b' in answer], [true, true, true, false]);
  assert.equal(wait(50, 'b'), false);
  answer.b({ from: 'b' });
  answer.a({ from: 'a' });
  assert.deepEqual(results, [{ from: 'b' }]);
});

test('a slow keeper has a second to correct a refusal', () => {
  for (const [ms, expected] of [[1_000, { from: 'a' }], [1_050, 'archive']]) {
    const { answer, results, wait } = begin('a', 'b');
    wait(250);
    answer.b('archive');
    wait(ms);
    answer.a({ from: 'a' });
    assert.deepEqual(results, [expected]);
  }
});

test('of several refusals, the one that says most counts', () => {
  for (const [first, second, expected] of [['unknown', 'expired', 'expired'], ['archive', 'later', 'later'], ['disconnected', {}, 'disconnected']]) {
    const { answer, results } = begin('a', 'b');
    answer.a(first);
    answer.b?.(second);
    assert.deepEqual(results, [expected]);
  }
  assert.deepEqual(begin().results, ['later']);
});

test('a closed server asks no further keeper, which would keep its process alive', async () => {
  const asked = [];
  const calls = new Calls({ uid: 'own', send: (_, uid) => asked.push(uid) }, new EventEmitter(), {});
  const result = calls.askAny(['a', 'b'], 'claim', {});
  await nextTurn();
  calls.close();
  assert.equal(await result, 'later');
  await nextTurn();
  assert.deepEqual(asked, ['a']);
});
