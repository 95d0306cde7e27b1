// Rate limiters and locks that store strings. Each runs its own Lua scripts, from two connections at once.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { after, before, mock, test } from 'node:test';
import rateLimit from '@fastify/rate-limit';
import fastify from 'fastify';
import { Redis } from 'ioredis';
import { RedisStore } from 'rate-limit-redis';
import { RateLimiterRedis } from 'rate-limiter-flexible';
import { createClient } from 'redis5';
import Redlock from 'redlock';
import { lock, tryLock } from 'simple-redis-mutex';
import { Broker } from './lib/broker.mjs';
import { installedVersion } from './lib/clients.mjs';
import { Row } from './lib/results.mjs';
import { within } from './lib/wait.mjs';

const HOUR_MS = 3_600_000;

let broker;
let clients;
before(async () => {
  broker = await Broker.start();
  clients = [1, 2].map(() => new Redis(broker.url));
});
after(async () => {
  clients?.forEach((client) => client.disconnect());
  await broker?.stop();
});

function library(name, title, body) {
  const row = new Row({ package: name, version: installedVersion(name) });
  const counted = row.counts(title, body);
  test(`${name}: ${title}`, () => counted().finally(() => row.write()));
}

/** Three requests at each of two instances, all at once. Returns the sorted results. */
async function sixAtOnce(instances, request) {
  const results = await Promise.all([...instances, ...instances, ...instances].map(request));
  return results.sort((one, other) => one - other);
}

library('@fastify/rate-limit', 'two servers share a limit and its backoff', async () => {
  const apps = clients.map(() => fastify());
  for (const [at, app] of apps.entries()) {
    await app.register(rateLimit, { redis: clients[at], max: 4, timeWindow: HOUR_MS, exponentialBackoff: true });
    app.get('/', () => 'hello');
  }
  assert.deepEqual(await sixAtOnce(apps, async (app) => (await app.inject('/')).statusCode), [200, 200, 200, 200, 429, 429]);
  assert.equal((await apps[0].inject('/')).headers['retry-after'], String(4 * 3600));
  await Promise.all(apps.map((app) => app.close()));
});

library('rate-limit-redis', 'two stores count together', async () => {
  const stores = clients.map((client) => new RedisStore({ sendCommand: (...args) => client.call(...args) }));
  await Promise.all(stores.map((store) => store.init({ windowMs: HOUR_MS })));
  assert.deepEqual(await sixAtOnce(stores, async (store) => (await store.increment('ada')).totalHits), [1, 2, 3, 4, 5, 6]);
  await stores[0].decrement('ada');
  assert.equal((await stores[1].get('ada')).totalHits, 5);
});

library('rate-limiter-flexible', 'two limiters share their points', async () => {
  const limiters = clients.map((storeClient) => new RateLimiterRedis({ storeClient, points: 4, duration: 3600 }));
  const consume = (limiter) => limiter.consume('ada').then((allowed) => allowed.consumedPoints, (denied) => -denied.consumedPoints);
  assert.deepEqual(await sixAtOnce(limiters, consume), [-6, -5, 1, 2, 3, 4]);
  await limiters[0].reward('ada', 3);
  assert.equal((await limiters[1].get('ada')).remainingPoints, 1);
});

library('redlock', 'a lock has one holder, who extends and releases it', async () => {
  const [here, there] = clients.map((client) => new Redlock([client], { retryCount: 0 }));
  const held = await here.lock(['a', 'b'], HOUR_MS);
  await assert.rejects(there.lock('b', HOUR_MS), Redlock.LockError);
  await held.extend(2 * HOUR_MS);
  assert.ok((await clients[1].pttl('a')) > HOUR_MS);
  await held.unlock();
  await there.lock('b', HOUR_MS);
});

library('simple-redis-mutex', 'a release wakes the next holder', async () => {
  const [here, there] = await Promise.all([1, 2].map(() => createClient({ url: broker.url }).connect()));
  // The library opens a subscriber, and closes it after this client. The broker must run until then.
  const duplicate = mock.method(here, 'duplicate');
  try {
    const release = await lock(here, 'report', { timeout: HOUR_MS });
    const next = lock(there, 'report', { pollingInterval: HOUR_MS, failAfter: 20_000 });
    assert.equal((await tryLock(there, 'report'))[0], false);
    await release();
    const releaseNext = await within('the lock', next);
    assert.ok(releaseNext.fencingToken > release.fencingToken);
    await releaseNext();
  } finally {
    const closed = once(duplicate.mock.calls[0].result, 'end');
    await Promise.all([here.close(), there.close(), within('the end of the subscriber', closed)]);
  }
});
