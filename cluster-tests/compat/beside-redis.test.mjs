// Applications that must keep their Redis run twice while it restarts and fails over: at that Redis, and behind sidecars with `--keys-at`.
// With COMPAT_CLIENTS=main, only two of them run, behind sidecars, and through a restart.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { setTimeout as pause } from 'node:timers/promises';
import { ACTION_CABLE, Application, BULLMQ, CACHE, CELERY, LIMITER } from './beside-redis/applications.mjs';
import { ReplicatedRedis } from './beside-redis/replicated-redis.mjs';
import { Broker, brokerName } from './lib/broker.mjs';
import { Sidecar } from './lib/sidecar.mjs';
import { START_TIMEOUT_MS, eventually } from './lib/wait.mjs';

/** The time with requests before and after each fault. */
const CALM_MS = 1_000;
const EVENT_MS_MAX = 50;

/** Returns the verdict and the longest wait for an event of each application. */
async function run(kinds, faults, { hasSidecars, eventsMs = START_TIMEOUT_MS }) {
  const [redis, applications] = [new ReplicatedRedis(), kinds.map((kind) => new Application(kind))];
  const started = [...applications, redis];
  const keep = (thing) => started.push(thing) && thing;
  try {
    await redis.start();
    const broker = hasSidecars && keep(await Broker.start());
    for (const application of applications) {
      const flags = ['--keys-at', redis.sentinelUrl, ...(application.kind.flags ?? [])];
      await application.start((hasSidecars ? keep(await Sidecar.start([broker.port], flags)) : redis).url);
    }
    for (const application of applications) application.startRequests();
    for (const fault of faults) await pause(CALM_MS).then(() => redis[fault]());
    await pause(CALM_MS);
    await Promise.all(applications.map((application) => application.stopRequests()));
    // An event that is still missing counts as lost: a job can die with its Redis.
    await eventually('the last events', () => applications.every(({ isSettled }) => isSettled), { timeoutMs: eventsMs }).catch(() => {});
    return applications.map(({ verdict, eventMs }) => ({ ...verdict, eventMs }));
  } finally {
    for (const thing of started) await thing.stop();
  }
}

describe('beside a Redis that fails', { skip: brokerName === 'redis' && 'a sidecar needs Carillon' }, () => {
  test('Celery waits for a restart, and a cache does not', async () => {
    for (const { failed, ended } of await run([CELERY, CACHE], ['restart'], { hasSidecars: true, eventsMs: 0 })) {
      assert.deepEqual({ failed, ended }, { failed: 0, ended: 0 });
    }
  });
  if (process.env.COMPAT_CLIENTS === 'main') return;

  // One at a time, so that no application takes the processor from another.
  for (const kind of [CELERY, BULLMQ, ACTION_CABLE, LIMITER, CACHE]) {
    test(`${kind.name} is not worse off behind the sidecar`, async (t) => {
      const [plain] = await run([kind], ['restart', 'failOver'], { hasSidecars: false });
      const [ours] = await run([kind], ['restart', 'failOver'], { hasSidecars: true });
      t.diagnostic(JSON.stringify({ plain, ours }));
      assert.ok(ours.failed <= plain.failed && ours.ended <= plain.ended);
      // Only its events do not use the Redis.
      if (kind === ACTION_CABLE) assert.ok(ours.failed + ours.lost === 0 && ours.eventMs <= EVENT_MS_MAX);
    });
  }
});
