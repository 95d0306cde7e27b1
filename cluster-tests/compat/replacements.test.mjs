// A sidecar that ends in order costs ioredis no event. replacements.mjs runs the same 200 times, and with other libraries.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { brokerName } from './lib/broker.mjs';
import { replaceSidecars } from './sidecar/replacements.mjs';

test('ioredis outlives restarts of its sidecar', { skip: brokerName === 'redis' && 'redis-server has no sidecar' }, async () => {
  const totals = await replaceSidecars({ count: 8, rate: 200, names: ['ioredis 5, classic', 'ioredis 6, sharded'] });
  for (const [name, { events, lost, doubled, ended }] of Object.entries(totals)) {
    assert.ok(events > 0, name);
    // The order is up to the library: while ioredis 5 reconnects, a new PUBLISH overtakes those that wait.
    assert.deepEqual({ lost, doubled, ended }, { lost: 0, doubled: 0, ended: 0 }, name);
  }
});
