// Commands whose connection ends before the reply.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { after, before, describe, test } from 'node:test';
import { createAdapter } from '@socket.io/redis-streams-adapter';
import { Redis as Redis6 } from 'ioredis';
import { Redis as Redis5 } from 'ioredis5';
import { Server } from 'socket.io';
import { Broker } from '../../../cluster-tests/compat/lib/broker.mjs';
import { Proxy } from '../../../cluster-tests/compat/lib/proxy.mjs';
import { eventually, within } from '../../../cluster-tests/compat/lib/wait.mjs';
import { connectorTo } from '../dist/connector.js';
import { connect } from '../dist/index.js';
import { effectOf } from '../dist/repeats.js';

test('only commands with the same effect and reply are repeatable', () => {
  const examples = {
    read: ['get k', 'TOUCH k', 'STRLEN k', 'GETRANGE k 0 1', 'EXPIRETIME k', 'OBJECT ENCODING k', 'GET a; TTL a'],
    repeatable: ['SET nx get PX 5', 'MSET a 1', 'SETRANGE k 0 x', 'EXPIRE k 5', 'GETEX k EX 5', 'SET k v; PUBLISH c m'],
    once: ['SET k v nx', 'SET k v GET', 'INCR k', 'APPEND k x', 'GETSET k v', 'MSETNX a 1', 'COPY a b', 'RENAMENX a b', 'DEL k', 'EXPIRE k 0', 'EXPIRE k 5 NX', 'EVAL x 0', 'GET k; SET k v', 'UNKNOWN'],
  };
  for (const [effect, texts] of Object.entries(examples)) {
    for (const text of texts) assert.equal(effectOf(text.split('; ').map((command) => command.split(' '))), effect, text);
  }
});

const CLIENTS = {
  client: (address, options) => {
    const { pub, sub } = connect(address, options).on('error', () => {}).on('gap', () => {});
    sub.disconnect();
    return pub;
  },
  'Connector of ioredis 5': (address, options) => new Redis5({ Connector: connectorTo(address, options) }),
  'Connector of ioredis 6': (address, options) => new Redis6({ Connector: connectorTo(address, options) }),
};

for (const [server, name, create] of ['carillon', 'redis'].flatMap((server) => Object.entries(CLIENTS).map((client) => [server, ...client]))) {
  const hasSessions = server === 'carillon';
  describe(`${name} at ${server}`, () => {
    let broker;
    before(async () => (broker = await Broker.start([], server)));
    after(() => broker?.stop());

    async function open(t, options) {
      const proxy = await Proxy.start(t, broker.port);
      const client = create(proxy.address, options).on('error', () => {});
      t.after(() => client.disconnect());
      await once(client, 'ready');
      return { proxy, client };
    }
    const stored = (stream, count) => eventually(`${stream} has ${count} entries`, async () => (await broker.command('XLEN', stream)) === count);

    test('XADD, SET NX and GETDEL without a reply do not run twice', async (t) => {
      const { proxy, client } = await open(t);
      await client.set('token', 'x');
      proxy.holdReplies();
      const plain = client.set('plain', 'x');
      const unsafe = [client.set('lock', 'x', 'NX'), client.call('GETDEL', 'token'), client.multi().get('a').del('a').exec(), client.xadd('once', '1-*', 'a', 'b')];
      const ended = Promise.all(hasSessions ? unsafe : unsafe.map((reply) => assert.rejects(reply, /may have executed/)));
      await stored('once', 1);
      proxy.cut();
      proxy.heal();
      const replies = await ended;
      if (hasSessions) assert.deepEqual(replies, ['OK', 'x', [[null, null], [null, 0]], '1-0']);
      assert.equal(await plain, 'OK');
      assert.equal(await client.call('XLEN', 'once'), 1);
    });

    test("unanswered: 'repeat-all' sends every command again", async (t) => {
      const { proxy, client } = await open(t, { unanswered: 'repeat-all' });
      proxy.holdReplies();
      const added = client.xadd('twice', '*', 'a', 'b');
      await stored('twice', 1);
      proxy.cut();
      proxy.heal();
      await added;
      await stored('twice', hasSessions ? 1 : 2);
    });

    test("unanswered: 'fail' sends only reads again", async (t) => {
      const { proxy, client } = await open(t, { unanswered: 'fail' });
      proxy.loseCommands();
      const [failed, read] = [assert.rejects(client.incr('never'), /may have executed/), client.get('never')];
      proxy.cut();
      proxy.heal();
      await failed;
      assert.deepEqual([await read, await client.incr('never')], [null, 1]);
    });

    test('the next server knows the scripts of a client', async (t) => {
      const { proxy, client } = await open(t);
      const digest = await client.call('SCRIPT', 'LOAD', 'return 7');
      proxy.cut();
      await broker.command('SCRIPT', 'FLUSH');
      proxy.heal();
      await client.ping();
      assert.equal(await client.call('EVALSHA', digest, 0), 7);
    });

    test('events of the Streams adapter are stored once', async (t) => {
      const { proxy, client } = await open(t);
      const copies = t.mock.method(client, 'duplicate').mock;
      const { adapter } = new Server({ adapter: createAdapter(client, { blockTimeInMs: 50 }) }).of('/');
      // All are equal, and they need several pages of the search.
      const emit = (count) => Array.from({ length: count }, () => adapter.publishAndReturnOffset({ type: 3, data: { packet: {}, opts: {} } }));
      try {
        await eventually('the adapter is subscribed', async () => (await adapter.serverCount()) === 1);
        const answered = await Promise.all(emit(3));
        proxy.holdReplies();
        const unanswered = emit(250);
        await stored('socket.io', 253);
        proxy.loseCommands();
        const lost = emit(5);
        proxy.cut();
        proxy.heal();
        const ids = await within('the ids', Promise.all([...answered, ...unanswered, ...lost]));
        assert.deepEqual(ids, (await client.xrange('socket.io', '-', '+')).map(([id]) => id));
      } finally {
        adapter.close();
        // Its reader ends after the next reply, and would wait for that if the proxy were gone.
        await eventually('its connections have ended', () => copies.calls.every(({ result }) => result.status === 'end'));
      }
    });

    test('XREAD at $ skips no entry during a reconnect', async (t) => {
      const { proxy, client } = await open(t);
      await client.xadd('news', '1-0', 'a', 'old');
      const read = client.xread('BLOCK', 0, 'STREAMS', 'empty', 'news', '$', '$');
      await eventually('it waits', async () => /cmd=xread/.test(await broker.command('CLIENT', 'LIST')));
      await broker.command('PING');
      proxy.cut();
      await broker.command('XADD', 'news', '2-0', 'a', 'missed');
      proxy.heal();
      assert.deepEqual(await within('the entry', read), [['news', [['2-0', ['a', 'missed']]]]]);

      // The connection ends between two reads.
      assert.equal(await client.xread('BLOCK', 1, 'STREAMS', 'empty', '$'), null);
      proxy.cut();
      await broker.command('XADD', 'empty', '1-0', 'a', 'first');
      proxy.heal();
      assert.deepEqual(await client.xread('BLOCK', 1_000, 'STREAMS', 'empty', '$'), [['empty', [['1-0', ['a', 'first']]]]]);
    });

    test('a transaction does not run without its WATCH', async (t) => {
      const { proxy, client } = await open(t);
      await client.call('WATCH', 'watched');
      proxy.cut();
      await broker.command('SET', 'watched', 'theirs');
      proxy.heal();
      await client.ping();
      assert.equal(await client.multi().set('watched', 'ours').exec(), null);
      assert.equal(await client.get('watched'), 'theirs');
      await client.call('WATCH', 'watched');
      assert.deepEqual(await client.multi().set('watched', 'ours').exec(), [[null, 'OK']]);
    });
  });
}
