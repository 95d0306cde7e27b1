// The adapter's dynamic mode, with real clients.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { after, before, describe, test } from 'node:test';
import { Broker } from '../../../cluster-tests/compat/lib/broker.mjs';
import { LoneRedis } from '../../../cluster-tests/compat/lib/node.mjs';
import { Proxy } from '../../../cluster-tests/compat/lib/proxy.mjs';
import { createAdapter } from '../dist/adapter.js';
import { Application, hang, leave, returnTo, tell } from './pods/application.mjs';
import { LocalServer } from './pods/local-server.mjs';
import { NO_HARM, rollingUpdate } from './pods/rolling-update.mjs';
import { until } from './pods/until.mjs';

let broker;
before(async () => (broker = await Broker.start()));
after(() => broker?.stop());

// These tests mostly wait for the adapter's timers.
describe('dynamic servers', { concurrency: 3 }, () => {
  test('a room has a subscription only while it has users', async (t) => {
    const application = await Application.start(t, broker.url, 1, false);
    const { socket } = await application.servers[0].connect('a');
    const subscribers = async (room) => (await broker.command('PUBSUB', 'NUMSUB', `${application.prefix}#/#room#${room}`))[1];
    assert.deepEqual([await subscribers('a'), await subscribers(socket.id)], [1, 0]);
    socket.leave('a');
    await until('the subscription has ended', async () => (await subscribers('a')) === 0);
  });

  for (const recovery of [false, {}]) {
    test(`events reach only their servers, ${recovery ? 'with' : 'without'} recovery`, async (t) => {
      const [sender, near, far] = (await Application.start(t, broker.url, 3, recovery)).servers;
      const [user, other] = [await near.connect('a', 'ä #*'), await far.connect('b')];
      await tell(sender, 'first', user, other);
      far.channels.length = 0;
      sender.io.to('a').emit('news', 'room');
      sender.io.to('ä #*').emit('news', Buffer.from([255]));
      sender.io.to('a').except('ä #*').emit('news', 'excepted');
      await tell(sender, 'all', user, other);
      assert.deepEqual(far.channels.filter((channel) => channel !== 'room#probe'), ['']);

      sender.io.to(['a', 'ä #*', 'b']).emit('news', 'several');
      sender.io.to(user.socket.id).emit('news', 'private');
      sender.io.in('b').socketsJoin('c');
      sender.io.to('c').emit('news', 'joined');
      await tell(sender, 'last', user, other);
      assert.deepEqual(user.news, ['first', 'room', Buffer.from([255]), 'all', 'several', 'private', 'last']);
      assert.deepEqual(other.news, ['first', 'all', 'several', 'joined', 'last']);
      user.client.on('question', (answer) => answer(42));
      assert.deepEqual(await sender.io.to('a').timeout(30_000).emitWithAck('question'), [42]);
      assert.equal((await sender.io.timeout(30_000).fetchSockets()).length, 2);
    });
  }

  test('a join resolves when the broker has confirmed it', async (t) => {
    const proxy = await Proxy.start(t, broker.port);
    const [server] = (await Application.start(t, proxy.address, 1, false)).servers;
    const { socket } = await server.connect();
    proxy.holdReplies();
    let isJoined = false;
    const joined = socket.join('a').then(() => (isJoined = true));
    await server.connect();
    assert.equal(isJoined, false);
    proxy.heal();
    await joined;
  });

  test('an absent user recovers after all servers were replaced', async (t) => {
    const application = await Application.start(t, broker.url, 2);
    const [first, second] = application.servers;
    const [user, witness] = [await first.connect('a'), await second.connect()];
    user.socket.data.name = 'Ada';
    await tell(first, 'first', user);
    const left = [once(user.socket, 'disconnect'), once(user.client, 'disconnect')];
    // The connection is closing, so the client does not get this event.
    user.socket.once('disconnecting', () => user.socket.emit('news', 'own')).conn.close();
    await Promise.all(left);
    // The copy for a new keeper needs several pages.
    for (let index = 0; index < 3; index += 1) first.io.to('b').emit('news', 'x'.repeat(500_000));
    first.io.to('a').emit('news', Buffer.from([255]));
    first.io.except('a').emit('news', 'excepted');
    first.io.to(user.socket.id).emit('news', 'private');
    await tell(first, 'all', witness);

    // One keeper is killed. Later, both close at the same moment.
    await application.add();
    await application.kill(first);
    const keepers = await application.keepers();
    const last = await application.add();
    await application.routes();
    await Promise.all(keepers.map((keeper) => application.close(keeper)));

    assert.ok(await returnTo(last, user));
    assert.deepEqual(user.news, ['first', 'own', Buffer.from([255]), 'private', 'all']);
    assert.equal(last.io.sockets.sockets.get(user.client.id).data.name, 'Ada');
  });

  test('events during the middleware arrive once and in order', async (t) => {
    const [first, second] = (await Application.start(t, broker.url, 2)).servers;
    const [user, witness] = [await first.connect('a'), await second.connect()];
    await tell(first, 'first', user);
    await leave(user);
    first.io.to('a').emit('news', 'away');
    second.io.use((_socket, next) => {
      first.io.to('a').emit('news', 'room');
      tell(first, 'all', witness).then(() => next());
    });
    assert.ok(await returnTo(second, user));
    await tell(first, 'last', user);
    assert.deepEqual(user.news, ['first', 'away', 'room', 'all', 'last']);
  });

  test('an event that its server sends twice arrives once', async (t) => {
    const [application, proxy] = [await Application.start(t, broker.url, 3), await Proxy.start(t, broker.port)];
    const keepers = await application.keepers();
    const [sender, next] = [await application.add('dynamic', proxy.address), application.servers.find((server) => !keepers.includes(server))];
    await application.routes();
    const user = await keepers[0].connect('a');
    proxy.holdReplies();
    sender.io.to('a').emit('news', 'repeated');
    await until('the original arrives', () => user.news.length === 1);
    await leave(user);
    assert.ok(await returnTo(next, user));
    proxy.cut();
    proxy.heal();
    await tell(sender, 'last', user);
    assert.ok(next.channels.includes('room#a'), 'the copy has reached the new server');
    assert.deepEqual(user.news, ['repeated', 'last']);
  });

  test('no state is recovered if events are missing', async (t) => {
    const application = await Application.start(t, broker.url, 4);
    const keepers = await application.keepers();
    const server = application.servers.find((one) => !keepers.includes(one));
    const user = await server.connect('a');
    await tell(server, 'first', user);
    const complete = await server.connect('b');
    await hang(user);
    await tell(server, 'lost', complete);
    await server.carillon.pub.ping();
    await Promise.all(keepers.map((keeper) => application.kill(keeper)));
    await application.keepers();
    await leave(complete);
    assert.deepEqual([await returnTo(server, user), await returnTo(server, complete)], [false, true]);

    for (const offset of ['^', '^AAAAAAAA.0.0', `~a.${'z'.repeat(500)}`]) {
      await leave(user);
      user.client.auth = { offset };
      assert.equal(await returnTo(server, user), false, offset);
    }
  });

  test('a user moves to a static server that starts later, and back', async (t) => {
    const application = await Application.start(t, broker.url, 2);
    const [first, second] = application.servers;
    const user = await first.connect('a');
    const other = await application.add('static');
    for (const { io } of application.servers) await until('all know each other', async () => (await io.sockets.adapter.serverCount()) === 3);
    await tell(second, 'first', user);
    await leave(user);
    second.io.to('a').emit('news', 'away');
    assert.ok(await returnTo(other, user));
    await tell(second, 'there', user);
    await application.close(other);
    await leave(user);
    await application.routes();
    second.io.to('a').emit('news', 'away again');
    assert.ok(await returnTo(first, user));
    await tell(second, 'last', user);
    assert.deepEqual(user.news, ['first', 'away', 'there', 'away again', 'last']);
  });

  test('an unknown mode and recovery at Redis are errors', async (t) => {
    const redis = await LoneRedis.start();
    const server = await LocalServer.start(`127.0.0.1:${redis.clientPort}`, { subscriptionMode: 'dynamic' }, {});
    t.after(() => server.stop().then(() => redis.stop()));
    assert.throws(() => createAdapter(server.carillon, { subscriptionMode: 'rooms' }), { code: 'INVALID' });
    await until('it is reported', () => server.errors.some((text) => /does not number its messages.*"static"/.test(text)));
  });
});

test('users miss nothing while dynamic servers replace killed static ones', async () => {
  const before = { address: broker.url };
  const after = { ...before, options: { subscriptionMode: 'dynamic' } };
  const { harm, reconnects } = await rollingUpdate({ before, after, signal: 'SIGKILL', userCount: 20, rate: 50, client: { reconnectionDelay: 100 } });
  assert.deepEqual(harm, NO_HARM);
  assert.ok(reconnects >= 20);
});
