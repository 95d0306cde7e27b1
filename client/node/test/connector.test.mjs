// ioredis with the Connector: the client moves between servers, and ioredis sees one connection.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { after, before, describe, test } from 'node:test';
import { Redis as Redis6 } from 'ioredis';
import { Redis as Redis5 } from 'ioredis5';
import { Broker } from '../../../cluster-tests/compat/lib/broker.mjs';
import { eventually } from '../../../cluster-tests/compat/lib/wait.mjs';
import { Connector, connectorTo } from '../dist/connector.js';
import { FakeServer } from './lib/fake-server.mjs';

let broker;
before(async () => (broker = await Broker.start()));
after(() => broker?.stop());

for (const [name, Redis, options] of [
  ['ioredis 5', Redis5, {}],
  ['ioredis 6', Redis6, {}],
  ['ioredis 6 with RESP2', Redis6, { protocol: 2 }],
]) {
  /** A connection that ends with the test. `connections` counts how often ioredis has connected. */
  const open = (t, more) => {
    const redis = new Redis({ host: '127.0.0.1', port: broker.port, Connector, ...options, ...more });
    redis.connections = 0;
    redis.on('connect', () => (redis.connections += 1)).on('error', () => {});
    t.after(() => redis.disconnect());
    return redis;
  };

  describe(name, () => {
    test('has all commands and events', async (t) => {
      const [pub, sub] = [open(t), open(t)];
      const received = [];
      for (const event of ['message', 'pmessage', 'smessageBuffer']) sub.on(event, (...args) => received.push(args.join(' ')));
      assert.equal(await sub.subscribe('news', 'weather'), 2);
      assert.equal(await sub.psubscribe('n*'), 3);
      assert.equal(await sub.ssubscribe('shard'), 4);
      assert.equal(await pub.publish('news', 'hello'), 2);
      assert.equal(await pub.spublish('shard', 'hello'), 1);
      await eventually('all messages came', () => received.length === 3);
      assert.deepEqual(received, ['news hello', 'n* news hello', 'shard hello']);
      assert.deepEqual(await pub.call('PUBSUB', 'NUMSUB', 'news'), ['news', 1]);
      await assert.rejects(pub.call('NONSENSE'), /unknown command/);
      assert.equal(await sub.unsubscribe('news', 'weather'), 2);
      assert.equal(await pub.publish('weather', 'rain'), 0);
      assert.equal(await pub.quit(), 'OK');
      await assert.rejects(pub.publish('news', 'x'), /Connection is closed/);
    });

    test('receives messages that were published during a disconnect', async (t) => {
      const [pub, sub] = [open(t), open(t)];
      const received = [];
      sub.on('message', (_, text) => received.push(Number(text)));
      await sub.subscribe('numbers');
      for (let number = 0; number < 1_000; number += 1) {
        await pub.publish('numbers', String(number));
        if (number % 100 === 50) await broker.command('CLIENT', 'KILL', 'TYPE', 'pubsub');
      }
      await eventually('the last one came', () => received.at(-1) === 999);
      assert.deepEqual(received, Array.from({ length: 1_000 }, (_, number) => number));
      assert.deepEqual([pub.connections, sub.connections], [1, 1], 'ioredis saw no disconnect');
    });

    test('delivers what was published before disconnect()', async (t) => {
      const sub = open(t);
      await sub.subscribe('last');
      // The second count is above `inFlightMax`.
      for (const count of [20, 2_000]) {
        const pub = open(t, { disconnectTimeout: 600_000 });
        await once(pub, 'ready');
        let received = 0;
        sub.on('message', () => (received += 1));
        const replies = Array.from({ length: count }, () => pub.publish('last', 'words'));
        pub.disconnect();
        await Promise.all([...replies, once(pub, 'end')]);
        await eventually('all messages came', () => received === count);
      }
    });

    test('disconnect() interrupts a blocking command', async (t) => {
      const redis = open(t, { disconnectTimeout: 600_000 });
      await once(redis, 'ready');
      const read = redis.xread('BLOCK', 0, 'STREAMS', 'empty', '$');
      redis.disconnect();
      await assert.rejects(read, /closed/);
    });

    test('binary channel names stay apart, also after a reconnect', async (t) => {
      const [pub, sub] = [open(t), open(t)];
      const [one, other] = [Buffer.of(0xff), Buffer.of(0xfe)];
      assert.equal(await sub.subscribe(one, other, 'é'), 3);
      assert.equal(await sub.unsubscribe(other), 2);
      await broker.command('CLIENT', 'KILL', 'TYPE', 'pubsub');
      const message = once(sub, 'messageBuffer');
      for (const channel of [other, one]) await pub.publish(channel, 'x');
      assert.deepEqual((await message)[0], one);
    });

    test('a publish without a reply resolves with 0 and reports an error', async (t) => {
      const server = await FakeServer.start(([verb]) => (verb === 'INFO' || verb === 'info' ? '$9\r\nloading:0\r\n' : undefined));
      t.after(() => server.stop());
      const pub = open(t, { Connector: connectorTo(server.address, { unanswered: 'fail' }) });
      const reported = once(pub, 'error');
      const publish = pub.publish('news', 'x');
      await eventually('the server has it', () => server.commands.some(([verb]) => /publish/i.test(verb)));
      server.reset();
      assert.equal(await publish, 0);
      assert.equal((await reported)[0].code, 'UNANSWERED');
    });

    test('a transaction without a reply is sent again completely', async (t) => {
      let execs = 0;
      const answers = { MULTI: '+OK\r\n', GET: '+QUEUED\r\n', EXISTS: '+QUEUED\r\n', INFO: '$9\r\nloading:0\r\n' };
      const server = await FakeServer.start(([verb], socket) => {
        if (verb.toUpperCase() !== 'EXEC') return answers[verb.toUpperCase()];
        execs += 1;
        if (execs === 1) socket.destroy();
        return '*2\r\n$1\r\nv\r\n:1\r\n';
      });
      t.after(() => server.stop());
      const redis = open(t, { Connector: connectorTo(server.address) });
      assert.deepEqual(await redis.multi().get('key').call('EXISTS', 'key').exec(), [[null, 'v'], [null, 1]]);
      const verbs = server.commands.map(([verb]) => verb.toUpperCase()).filter((verb) => verb !== 'INFO');
      assert.deepEqual(verbs.slice(-4), ['MULTI', 'GET', 'EXISTS', 'EXEC']);
      assert.equal(execs, 2);
    });

    test('transactions get the replies of Redis', async (t) => {
      const redis = open(t);
      assert.deepEqual(await redis.multi().set('transaction', 1).get('transaction').del('transaction').exec(), [[null, 'OK'], [null, '1'], [null, 1]]);
      await assert.rejects(redis.multi().set('transaction', 1).call('nonsense').exec(), /EXECABORT/);
      await redis.multi({ pipeline: false });
      assert.equal(await redis.set('transaction', 2), 'QUEUED');
      assert.equal(await redis.discard(), 'OK');
      assert.equal(await redis.get('transaction'), null);
    });

    test('ioredis retries, and fails waiting commands, if there is no server at the start', async (t) => {
      let isUp = false;
      const server = await FakeServer.start(([verb]) => {
        if (!isUp) return '';
        return { INFO: '$9\r\nloading:0\r\n', PUBLISH: ':1\r\n' }[verb.toUpperCase()];
      });
      t.after(() => server.stop());
      const redis = open(t, { Connector: connectorTo(server.address, { connectMsMax: 50 }), maxRetriesPerRequest: 1, retryStrategy: () => 10 });
      const reported = once(redis, 'error');
      await assert.rejects(redis.publish('news', 'x'), { name: 'MaxRetriesPerRequestError' });
      assert.equal((await reported)[0].code, 'UNREACHABLE');
      isUp = true;
      await once(redis, 'ready');
      assert.equal(await redis.publish('news', 'x'), 1);
      await eventually('the earlier attempts have ended', () => server.sockets.size === 1);
    });

    test('a refused publish resolves with 0 and reports an error', async (t) => {
      const answers = { INFO: '$9\r\nloading:0\r\n', PUBLISH: '-NOPERM of the test\r\n' };
      const server = await FakeServer.start(([verb]) => answers[verb.toUpperCase()]);
      t.after(() => server.stop());
      const pub = open(t, { Connector: connectorTo(server.address) });
      const reported = once(pub, 'error');
      assert.equal(await pub.publish('news', 'x'), 0);
      assert.match((await reported)[0].message, /NOPERM of the test/);
    });

    test('connects to the first server that responds', async (t) => {
      const redis = open(t, { Connector: connectorTo(['127.0.0.1:1', `127.0.0.1:${broker.port}`]) });
      assert.equal(await redis.ping(), 'PONG');
      const unreachable = open(t, { Connector: connectorTo('127.0.0.1:1') });
      const [error] = await once(unreachable, 'error');
      assert.equal(error.code, 'UNREACHABLE');
      unreachable.disconnect();
      await once(unreachable, 'end');
    });
  });
}
