// A short outage of the network or of all nodes costs applications no more than at one Redis: nothing.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { brokerName } from './lib/broker.mjs';
import { UNHARMED } from './sidecar/application.mjs';
import { Stage, outages } from './sidecar/outage.mjs';

/** Shorter than a lease, longer than the eviction time, and longer than the history. */
const OUTAGES_MS = process.env.COMPAT_CLIENTS === 'main' ? [4_000] : [1_000, 4_000, 20_000];

test('outages lose no event, as at one Redis', { skip: brokerName === 'redis' && 'redis-server has no such cluster' }, async (context) => {
  const stages = [];
  context.after(() => Promise.all(stages.map((stage) => stage.stop())));
  stages.push(await Stage.ofCarillon());
  stages.push(await Stage.ofRedis());
  for (const ms of OUTAGES_MS) {
    for (const kind of Object.keys(outages)) {
      const [ours, theirs] = await Promise.all(stages.map((stage) => stage.strike(kind, ms)));
      context.diagnostic(`${kind} for ${ms} ms: events flow again after ${ours} ms, at Redis after ${theirs} ms`);
    }
  }
  const [{ carillon, ...ours }, theirs] = await Promise.all(stages.map((stage) => stage.verdicts()));
  assert.deepEqual(theirs, { classic: UNHARMED, streams: UNHARMED });
  assert.deepEqual(ours, theirs);
  // Our client does the sidecar's work itself: it replaces its connections, and reports why.
  assert.deepEqual({ ...carillon, reconnects: 0, errors: [] }, UNHARMED);
});
