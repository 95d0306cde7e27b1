// Unchanged applications behind sidecars notice no fault of a node. sidecar-faults.mjs runs the same for 100 faults.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { SEED } from '../../client/node/test/lib/random.mjs';
import { brokerName } from './lib/broker.mjs';
import { UNHARMED } from './sidecar/application.mjs';
import { Judge } from './sidecar/judge.mjs';

describe('faults of nodes', { skip: brokerName === 'redis' && 'redis-server has no such cluster' }, () => {
  const judge = (context, options) => Judge.run({ seed: SEED, rate: 25, log: (line) => context.diagnostic(line), ...options });

  test(`behind sidecars, applications notice none (SEED=${SEED})`, async (context) => {
    const { verdicts, unmoved } = await judge(context);
    assert.deepEqual(verdicts, Object.fromEntries(Object.keys(verdicts).map((name) => [name, UNHARMED])));
    assert.deepEqual(unmoved, []);
  });

  if (process.env.COMPAT_CLIENTS !== 'main') {
    test(`without sidecars, the judge finds losses (SEED=${SEED})`, async (context) => {
      const { verdicts } = await judge(context, { kinds: ['kill'], count: 3, isDirect: true });
      for (const [name, { reconnects, ended }] of Object.entries(verdicts)) assert.ok(reconnects + ended > 0, `${name} has kept its connections`);
      assert.ok(Object.values(verdicts).some(({ lost }) => lost > 0));
    });
  }
});
