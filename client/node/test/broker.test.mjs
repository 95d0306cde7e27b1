// The client with a real broker: target/release/carillon, and redis-server for the behaviour of a plain Redis.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { Broker } from '../../../cluster-tests/compat/lib/broker.mjs';
import { GuardedBroker, PASSWORD } from '../../../cluster-tests/compat/lib/guarded-broker.mjs';
import { eventually } from '../../../cluster-tests/compat/lib/wait.mjs';
import { connect } from '../dist/index.js';
import { SEED, randomFrom } from './lib/random.mjs';

/** A client that ends with the test. */
function open(t, servers, options) {
  const carillon = connect(servers, options).on('error', () => {});
  t.after(() => Promise.all([carillon.pub, carillon.sub].map((client) => client.disconnect())));
  return carillon;
}

describe('with one node', () => {
  let broker;
  const socket = join(tmpdir(), `carillon-node-${process.pid}.sock`);
  before(async () => (broker = await Broker.start(['--client-unix', socket])));
  after(() => broker?.stop());

  test('the methods of node-redis keep a binary name of a channel', async (t) => {
    const { pub, sub } = open(t, `127.0.0.1:${broker.port}`, { api: 'node-redis' });
    const [names, heard] = [[Buffer.from([0xfe]), Buffer.from([0xff]), 'ä'], []];
    for (const [index, name] of names.entries()) await sub.subscribe(name, (text) => heard.push([index, text]));
    await sub.unsubscribe(names[0]);
    assert.deepEqual(await Promise.all(names.map((name) => pub.publish(name, 'x'))), [0, 1, 1]);
    await sub.ping();
    assert.deepEqual(heard, [[1, 'x'], [2, 'x']]);
  });

  test('the methods and events of ioredis', async (t) => {
    const { pub, sub } = open(t, `127.0.0.1:${broker.port}`);
    const received = [];
    for (const event of ['message', 'messageBuffer', 'pmessage', 'pmessageBuffer', 'smessage', 'smessageBuffer']) {
      sub.on(event, (...args) => received.push([event, ...args]));
    }
    assert.equal(await sub.subscribe('news', ['weather']), 2);
    assert.equal(await sub.psubscribe('n*'), 3);
    assert.equal(await sub.ssubscribe('shard'), 4);
    assert.equal(await pub.publish('news', 'hello'), 2);
    assert.equal(await pub.spublish('shard', Buffer.from([255])), 1);
    await eventually('all events came', () => received.length === 6);
    assert.deepEqual(received, [
      ['message', 'news', 'hello'],
      ['messageBuffer', Buffer.from('news'), Buffer.from('hello')],
      ['pmessage', 'n*', 'news', 'hello'],
      ['pmessageBuffer', 'n*', Buffer.from('news'), Buffer.from('hello')],
      ['smessage', 'shard', '\ufffd'],
      ['smessageBuffer', Buffer.from('shard'), Buffer.from([255])],
    ]);
    assert.deepEqual(await pub.send_command('PUBSUB', ['NUMSUB', 'news']), ['news', 1]);
    await new Promise((resolve) => pub.send_command('pubsub', ['shardnumsub', 'shard'], (error, reply) => resolve(assert.deepEqual([error, reply], [null, ['shard', 1]]))));
    assert.equal(await sub.unsubscribe('news'), 3);
    assert.equal(await sub.unsubscribe(), 2);
    assert.equal(await pub.publish('weather', 'rain'), 0);
    await assert.rejects(pub.call('NONSENSE'), /unknown command/);
  });

  test('the methods of node-redis', async (t) => {
    const carillon = connect(`127.0.0.1:${broker.port}`, { api: 'node-redis' });
    t.after(() => carillon.close());
    const { pub, sub } = carillon;
    await sub.connect();
    const received = [];
    const listener = (...args) => received.push(args);
    await sub.subscribe(['a', 'b'], listener, true);
    await sub.pSubscribe('a*', listener);
    await sub.sSubscribe('s', listener);
    assert.equal(await pub.publish('a', 'x'), 2);
    assert.equal(await pub.sPublish('s', 'y'), 1);
    await eventually('all messages came', () => received.length === 3);
    assert.deepEqual(received, [[Buffer.from('x'), Buffer.from('a')], ['x', 'a'], ['y', 's']]);
    assert.deepEqual(await pub.sendCommand(['PUBSUB', 'NUMSUB', 'a']), ['a', 1]);
    await sub.unsubscribe('a', listener, true);
    await sub.pUnsubscribe();
    assert.equal(await pub.publish('a', 'x'), 0);
  });

  test('a Unix socket, and a name in the list of clients', async (t) => {
    const { pub } = open(t, `unix://${socket}`, { name: 'shop' });
    assert.match(await pub.call('CLIENT', 'LIST'), /name=shop .*lib-name=carillon/);
  });

  test('fast changes between SUBSCRIBE and UNSUBSCRIBE keep their order', async (t) => {
    const { pub, sub } = open(t, `127.0.0.1:${broker.port}`);
    const changes = [];
    for (let round = 0; round < 50; round += 1) changes.push(sub.subscribe('fast'), sub.unsubscribe('fast'), sub.subscribe('fast', `fast${round}`));
    await Promise.all(changes);
    assert.deepEqual(await pub.call('PUBSUB', 'NUMSUB', 'fast', 'fast0', 'fast49'), ['fast', 1, 'fast0', 1, 'fast49', 1]);
    await Promise.all([sub.unsubscribe('fast'), sub.subscribe('fast'), sub.unsubscribe()]);
    assert.deepEqual(await pub.call('PUBSUB', 'NUMSUB', 'fast', 'fast0'), ['fast', 0, 'fast0', 0]);
  });

  test(`publishes and subscriptions of a client keep their order (SEED=${SEED})`, async (t) => {
    const { sub: client } = open(t, `127.0.0.1:${broker.port}`);
    const received = [];
    client.on('smessage', (_, text) => received.push(Number(text)));
    const random = randomFrom(SEED);
    const expected = [];
    const all = [];
    let isSubscribed = false;
    for (let number = 0; number < 3_000; number += 1) {
      if (random(4) === 0) {
        isSubscribed = !isSubscribed;
        all.push(isSubscribed ? client.ssubscribe('own') : client.sunsubscribe('own'));
      }
      if (isSubscribed) expected.push(number);
      all.push(client.spublish('own', String(number)));
    }
    await Promise.all(all);
    assert.deepEqual(received, expected);
  });

  for (const [what, options] of [
    ['gets all messages late', {}],
    ['skips what waits if it wants to', { lagMsMax: 300, silenceMsMax: 1_000 }],
  ]) {
    test(`a slow reader ${what}`, async (t) => {
      const { pub, sub } = open(t, `127.0.0.1:${broker.port}`, options);
      const received = [];
      sub.on('message', (_, text) => {
        received.push(Number(text));
        for (const until = performance.now() + 2; performance.now() < until; );
      });
      const gaps = [];
      sub.on('gap', ({ cause }) => gaps.push(cause));
      await sub.subscribe('many');
      // Some MiB, so that the buffers of the sockets are full.
      const messages = Array.from({ length: 1_500 }, (_, number) => String(number).padStart(8_000, '0'));
      await Promise.all(messages.map((message) => broker.command('PUBLISH', 'many', message)));
      await eventually('it is up to date', async () => (await pub.publish('many', '1500'), received.includes(1500)), { timeoutMs: 40_000 });
      const ordered = Array.from({ length: 1_501 }, (_, number) => number);
      if (options.lagMsMax) {
        assert.ok(gaps.length > 0 && gaps.every((cause) => cause === 'skipped'), gaps.join());
        assert.ok(received.length < 1_400, `${received.length} were received`);
      } else {
        assert.deepEqual([gaps, received.slice(0, 1_501)], [[], ordered]);
      }
    });
  }

  test('NUMSUB takes as many names as REDIS.md says', async (t) => {
    const page = readFileSync(new URL('../../../docs/REDIS.md', import.meta.url), 'utf8');
    const names = Array(Number(/NUMSUB take at most ([\d,]+) names/.exec(page)[1].replace(',', ''))).fill('a');
    const { pub } = open(t, `127.0.0.1:${broker.port}`);
    assert.equal((await pub.call('PUBSUB', 'NUMSUB', names)).length, 2 * names.length);
    await assert.rejects(pub.call('PUBSUB', 'NUMSUB', names, 'one more'), /above the limit/);
  });

  test('100,000 names survive a reconnect', async (t) => {
    const { pub, sub } = open(t, `127.0.0.1:${broker.port}`);
    await Promise.all(Array.from({ length: 100_000 }, (_, index) => sub.ssubscribe(`room${index}`)));
    const resumed = once(sub, 'resumed');
    await broker.command('CLIENT', 'KILL', 'TYPE', 'pubsub');
    await resumed;
    assert.equal(await pub.spublish('room99999', 'x'), 1);
  });
});

test('TLS, a user and a password', async (t) => {
  const guarded = await GuardedBroker.start();
  t.after(() => guarded.stop());
  const tls = { ca: guarded.certificates.read('ca.pem') };
  const { pub, sub } = open(t, `localhost:${guarded.tlsPort}`, { username: 'app', password: PASSWORD, tls });
  await sub.subscribe('news.today');
  assert.equal(await pub.publish('news.today', 'x'), 1);
  // One rejected name does not affect the others.
  const [refused, accepted] = await Promise.allSettled([sub.subscribe('other'), sub.subscribe('news.weather')]);
  assert.match(refused.reason.message, /rejected the subscription to the channel 'other': NOPERM/);
  assert.equal(accepted.status, 'fulfilled');

  // The same applies to a name that is rejected later: the others still receive missed messages.
  await sub.subscribe('news.sport');
  const received = [];
  sub.on('message', (channel, text) => received.push(`${channel} ${text}`));
  let refusal;
  sub.on('error', (error) => (refusal = error.message));
  const resumed = new Promise((resolve) => sub.once('resumed', resolve));
  await guarded.broker.command('ACL', 'SETUSER', 'app', 'resetchannels', '&news.today', '&news.weather');
  for (const channel of ['news.today', 'news.weather', 'news.sport']) await guarded.broker.command('PUBLISH', channel, 'missed');
  await resumed;
  assert.deepEqual(received, ['news.today missed', 'news.weather missed']);
  assert.match(refusal, /rejected the subscription to the channel 'news.sport'/);

  for (const [options, text] of [
    [{ username: 'app', password: 'wrong', tls }, /WRONGPASS/],
    [{ username: 'app', password: PASSWORD, tls: true }, /certificate/],
    [{ username: 'app', password: PASSWORD }, /cannot connect to/],
  ]) {
    const stranger = connect(`localhost:${guarded.tlsPort}`, options);
    const [error] = await once(stranger, 'error');
    assert.match(error.message, text);
    for (const client of [stranger.pub, stranger.sub]) client.disconnect();
  }
});

test('with a plain Redis, a reconnect reports a gap', async (t) => {
  process.env.BROKER = 'redis';
  const { Broker: Redis } = await import('../../../cluster-tests/compat/lib/broker.mjs?redis');
  const redis = await Redis.start();
  delete process.env.BROKER;
  t.after(() => redis.stop());
  const carillon = open(t, `127.0.0.1:${redis.port}`);
  await carillon.sub.psubscribe('news*');
  const reported = once(carillon, 'gap');
  await redis.command('CLIENT', 'KILL', 'TYPE', 'pubsub');
  const [{ since, until, cause }] = await reported;
  assert.equal(cause, 'reconnected');
  assert.ok(since < until);
  assert.equal(await carillon.pub.publish('news', 'x'), 1);
});
