// `carillon sidecar --keys-at`: queues, hashes and Socket.IO adapters use one URL. Then the Redis that has the keys is killed, and returns.

import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import Bull from 'bull';
import { Queue, QueueEvents, Worker } from 'bullmq';
import { Redis } from 'ioredis6';
import { Broker, brokerName } from './lib/broker.mjs';
import { clientById } from './lib/clients.mjs';
import { LoneRedis } from './lib/node.mjs';
import { RespConnection } from './lib/resp.mjs';
import { Sidecar } from './lib/sidecar.mjs';
import { unique } from './lib/stage.mjs';
import { eventually, within } from './lib/wait.mjs';
import { Application, UNHARMED } from './sidecar/application.mjs';
import { NodeInstance } from './sidecar/instances.mjs';

const RATE = 100;
const JOBS = Array.from({ length: 20 }, (_, index) => index + 1);
/** BullMQ waits up to 20 s between its attempts to connect. */
const RECONNECT_TIMEOUT_MS = 30_000;

const double = async ({ data }) => data.number * 2;
const DOUBLED = JOBS.map((number) => number * 2);

describe('one URL for keys and pub/sub', { skip: brokerName === 'redis' && 'a sidecar needs Carillon' }, () => {
  const applications = [];
  /** The errors of the connections that use keys. */
  const errors = [];
  const cleanups = [];
  let broker;
  let redis;
  /** Two instances of everything: jobs are added through the first sidecar, and run through the second. */
  let sidecars;
  let bullMq;
  let bull;
  let bullWorker;
  let hashClients;
  /** Replies to commands that are sent during the outage. */
  let waiting;

  before(async () => {
    broker = stopLater(await Broker.start());
    redis = stopLater(await LoneRedis.start());
    sidecars = [await startSidecar(), await startSidecar()];
    await startApplication('ioredis5', 'classic', sidecars);
    await startApplication('redis6', 'sharded dynamic', sidecars);
    await startApplication('ioredis5', 'streams', sidecars);
  });
  after(async () => {
    const failures = [];
    for (const cleanup of cleanups.toReversed()) await within('a cleanup', cleanup()).catch((error) => failures.push(error));
    assert.deepEqual(failures, []);
  });

  function stopLater(thing) {
    cleanups.push(() => thing.stop());
    return thing;
  }

  function watched(queue) {
    cleanups.push(() => queue.close());
    return queue.on('error', (error) => errors.push(error.message));
  }

  async function startSidecar() {
    return stopLater(await Sidecar.start([broker.port], ['--keys-at', `redis://127.0.0.1:${redis.clientPort}`, '--node-streams', '*-stream']));
  }

  async function startApplication(client, mode, itsSidecars) {
    const application = stopLater(new Application(`${client}, ${mode}`, () => new NodeInstance(client, mode)));
    await application.start(itsSidecars.map(({ port }) => port));
    application.startTicking(RATE);
    applications.push(application);
  }

  async function askRedis(...words) {
    const connection = await RespConnection.open(redis.clientPort);
    return connection.command(...words).finally(() => connection.close());
  }

  async function adaptersWork(when) {
    for (const application of applications) {
      const next = application.emitted + 1;
      await eventually(`new events of ${application.name} arrive ${when}`, () => application.hasReceived(next));
      await application.checkFetchSockets(when);
    }
  }

  async function bullMqWorks() {
    const run = async (number) => (await bullMq.queue.add('double', { number })).waitUntilFinished(bullMq.events);
    assert.deepEqual(await within('the results of BullMQ', Promise.all(JOBS.map(run)), RECONNECT_TIMEOUT_MS), DOUBLED);
  }

  /** Bull's scripts publish its events at the Redis. `finished` would also succeed without them: it polls every 5 s. */
  async function bullWorks() {
    let isDrained = false;
    const isSubscribed = async () => (await askRedis('PUBLISH', bull.toKey('drained'), '')) > 0 && isDrained;
    bull.once('global:drained', () => (isDrained = true));
    await eventually('Bull hears events of the Redis', isSubscribed, { timeoutMs: RECONNECT_TIMEOUT_MS });

    const completed = [];
    bull.on('global:completed', (_, result) => completed.push(Number(result)));
    // `finished` misses the event of a job that ends just then, with any Redis: the jobs wait until all are added.
    await bull.pause();
    const results = [];
    for (const number of JOBS) results.push((await bull.add({ number })).finished());
    await bull.resume();
    assert.deepEqual(await within('the results of Bull', Promise.all(results), RECONNECT_TIMEOUT_MS), DOUBLED);
    await eventually('Bull has reported each job', () => completed.length >= JOBS.length, { describe: () => `(it has ${completed})` });
    assert.deepEqual(completed.toSorted((one, other) => one - other), DOUBLED);
  }

  async function hashesWork() {
    const [ioredis, nodeRedis] = hashClients;
    await eventually('the clients are ready', () => ioredis.status === 'ready' && nodeRedis.isReady, { timeoutMs: RECONNECT_TIMEOUT_MS });
    const key = unique('presence');
    const replies = await within('a pipeline', ioredis.pipeline().hset(key, 'ada', 5).publish(key, 'joined').hincrby(key, 'ada', 2).exec());
    assert.deepEqual(replies, [[null, 1], [null, 0], [null, 7]]);
    assert.deepEqual({ ...(await within('HGETALL', nodeRedis.hGetAll(key))) }, { ada: '7' });
    assert.equal(await askRedis('HGET', key, 'ada'), '7');
  }

  test('BullMQ runs jobs and reports their results', async () => {
    const [first, second] = sidecars.map(({ url }) => ({ connection: { url } }));
    bullMq = { queue: watched(new Queue('new', first)).setMaxListeners(0), events: watched(new QueueEvents('new', { ...first, lastEventId: '0' })) };
    watched(new Worker('new', double, second));
    await bullMqWorks();
  });

  test('Bull runs jobs, and each event arrives once', async () => {
    bull = watched(new Bull('old', sidecars[0].url)).setMaxListeners(0);
    bullWorker = watched(new Bull('old', sidecars[1].url));
    bullWorker.process(double);
    await bullWorks();
  });

  test('hashes are at the Redis, and replies keep their order', async () => {
    hashClients = [];
    for (const [index, client] of ['ioredis5', 'redis6'].map(clientById).entries()) {
      const connection = await within(client.id, client.open(client, sidecars[index].port, (error) => errors.push(error.message)));
      cleanups.push(async () => client.close(connection));
      hashClients.push(connection);
    }
    await hashesWork();
  });

  test('ioredis 6 falls back to RESP2 at a Redis without HELLO', async () => {
    const old = stopLater(await Broker.start(['--rename-command', 'HELLO', ''], 'redis'));
    const client = new Redis(stopLater(await Sidecar.start([broker.port], ['--keys-at', old.url])).url);
    assert.equal(await within('HSET', client.hset('presence', 'ada', 1)).finally(() => client.disconnect()), 1);
  });

  test("the tutorial's user works at a Redis without a password", async () => {
    const node = stopLater(await Broker.start());
    await node.command('ACL', 'SETUSER', 'carillon-app', 'on', '>of-the-application', '~*', '&*', '+@all', '-@dangerous', '+info');
    const { port } = stopLater(await Sidecar.start([node.port], ['--keys-at', `redis://127.0.0.1:${redis.clientPort}`]));
    const client = new Redis(`redis://carillon-app:of-the-application@127.0.0.1:${port}`);
    let reconnects = 0;
    client.on('reconnecting', () => (reconnects += 1));
    assert.equal(await within('SET', client.set('greeting', 'hello')).finally(() => client.disconnect()), 'OK');
    assert.deepEqual([await askRedis('GET', 'greeting'), reconnects], ['hello', 0]);
  });

  test('the adapters work beside them, and nothing has failed', async () => {
    await adaptersWork('before the outage');
    assert.deepEqual(errors, []);
  });

  test('the Redis is killed: its users see it, the adapters work', async () => {
    const reconnects = hashClients.map((client) => new Promise((resolve) => client.once('ready', resolve)));
    await redis.kill();
    await within('the reconnects', Promise.all(reconnects));
    await eventually('a connection that uses keys reports an error', () => errors.length > 0);
    await adaptersWork('during the outage');
    waiting = Promise.allSettled(hashClients.map((client) => client.incr(unique('waiting'))));
  });

  test('servers and a sidecar that start during the outage work', async () => {
    const oldAndNew = [sidecars[0], await startSidecar()];
    await startApplication('ioredis6', 'sharded dynamic', oldAndNew);
    await startApplication('redis5', 'classic', oldAndNew);
    await adaptersWork('during the outage');
  });

  test('the Redis returns: the same queues and clients work again', async () => {
    // The sidecars close Bull's subscribers a second after the return. Jobs must not end while those reconnect.
    const reconnects = [bull, bullWorker].map(async ({ eclient }) => {
      await new Promise((resolve) => eclient.once('ready', resolve));
      await eclient.ping();
    });
    redis.start();
    await redis.complete();
    for (const reply of await within('the waiting commands', waiting)) assert.deepEqual(reply, { status: 'fulfilled', value: 1 });
    await within("the reconnects of Bull's subscribers", Promise.all(reconnects), RECONNECT_TIMEOUT_MS);
    await Promise.all([bullMqWorks(), bullWorks(), hashesWork()]);
  });

  test('the adapters have lost nothing and seen nothing', async () => {
    await adaptersWork('after the outage');
    for (const application of applications) {
      application.stopTicking();
      await eventually(`the last event of ${application.name} has arrived`, () => application.hasReceived(application.emitted));
      assert.deepEqual({ [application.name]: await application.verdict() }, { [application.name]: UNHARMED });
    }
  });
});
