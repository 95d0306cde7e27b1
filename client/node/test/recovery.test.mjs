// Recovery in situations that the random programs of model.test.mjs do not create.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { after, before, describe, test } from 'node:test';
import { setTimeout as pause } from 'node:timers/promises';
import { Emitter } from '@socket.io/redis-emitter';
import { io as connectUser } from 'socket.io-client';
import { Broker } from '../../../cluster-tests/compat/lib/broker.mjs';
import { Proxy } from '../../../cluster-tests/compat/lib/proxy.mjs';
import { synchronize } from '../dist/adapter.js';
import { connect, drain } from '../dist/index.js';
import { Application, hang, leave, returnTo, tell } from './pods/application.mjs';
import { until } from './pods/until.mjs';

let broker;
before(async () => (broker = await Broker.start()));
after(() => broker?.stop());

for (const mode of ['static', 'dynamic']) {
  /** Two keepers. The first is connected through a proxy. */
  async function start(t, recovery = {}, more = {}, { url, port } = broker) {
    const [application, proxy] = [new Application(t, url, recovery), await Proxy.start(t, port)];
    const first = await application.add(mode, proxy.address, more);
    await until('there is a keeper', () => first.role?.isReady);
    const second = await application.add(mode, url, more);
    await application.keepers();
    for (const { io } of [first, second]) await synchronize(io);
    return { application, proxy, first, second };
  }

  describe(`${mode} servers`, { concurrency: 3 }, () => {
    test('a user in a quiet room outlasts a flood and a kill', async (t) => {
      const { first, second } = await start(t);
      const [quiet, flooded] = [await first.connect('quiet'), await first.connect('busy')];
      await tell(first, 'first', quiet, flooded);
      await hang(flooded);
      await synchronize(first.io);
      first.cut();
      for (let index = 0; index < 80; index += 1) {
        second.io.to('busy').emit('news', Buffer.alloc(1024 * 1024));
        await second.carillon.sub.ping();
        await second.carillon.pub.ping();
      }
      await leave(quiet);
      second.io.to('quiet').emit('news', 'away');
      assert.deepEqual([await returnTo(second, quiet), await returnTo(second, flooded)], [true, false]);
      assert.deepEqual(quiet.news, ['first', 'away']);
    });

    test('a blocked keeper delays neither a recovery nor a takeover', async (t) => {
      const { proxy, first, second } = await start(t);
      const [away, hanging] = [await second.connect('a'), await first.connect('a')];
      await Promise.all([leave(away), hang(hanging), synchronize(first.io)]);
      proxy.stall();
      second.io.to('a').emit('news', 'away');
      assert.deepEqual([await returnTo(second, away), await returnTo(second, hanging)], [true, true]);
      proxy.heal();
      await until('the old socket has ended', () => hanging.socket.disconnected);
      await tell(first, 'last', away, hanging);
      for (const { news } of [away, hanging]) assert.deepEqual(news, ['away', 'last']);
    });

    test('a kick at a server without a broker counts when it is back', async (t) => {
      const { proxy, first, second } = await start(t);
      const user = await first.connect('a');
      await Promise.all([hang(user), synchronize(first.io)]);
      proxy.cut();
      user.socket.disconnect();
      assert.ok(await returnTo(second, user));
      proxy.heal();
      await until('the user is disconnected', () => user.client.disconnected);
      assert.equal(await returnTo(second, user), false);
    });

    test('late events of a server without a broker arrive once', async (t) => {
      const { proxy, first, second } = await start(t);
      const user = await first.connect();
      await tell(first, 0, user);
      await synchronize(first.io);
      proxy.cut();
      for (let number = 1; number < 300; number += 1) first.io.emit('news', number);
      await tell(first, 300, user);
      await leave(user);
      assert.ok(await returnTo(second, user));
      proxy.heal();
      await tell(first, 301, user);
      assert.deepEqual(user.news, [...Array(302).keys()]);
    });

    test('an event that the Redis emitter sends twice arrives once', async (t) => {
      const more = { adapter: { redisEmitter: `twice-${mode}` } };
      const [{ application, second }, proxy] = [await start(t, {}, more), await Proxy.start(t, broker.port)];
      const [user, worker] = [await second.connect(), connect(proxy.address).on('error', () => {})];
      t.after(() => worker.close());
      await worker.pub.publish('connected', '');
      proxy.holdReplies();
      new Emitter(worker.pub, { key: more.adapter.redisEmitter }).emit('news', 'repeated');
      await until('the original arrives', () => user.news.length === 1);
      await leave(user);
      assert.ok(await returnTo(await application.add(mode, broker.url, more), user));
      proxy.cut();
      proxy.heal();
      await worker.pub.ping();
      await tell(second, 'last', user);
      assert.deepEqual(user.news, ['repeated', 'last']);
    });

    test('the first user of a namespace waits for a slow broker', async (t) => {
      const { proxy, first } = await start(t);
      first.io.of(/^\/slow/);
      proxy.holdReplies();
      setTimeout(() => proxy.heal(), 1_500);
      const user = await first.connectTo('/slow');
      await leave(user);
      assert.ok(await returnTo(first, user));
    });

    test('a return waits for a keeper that changes its broker node', async (t) => {
      const [application, proxies] = [new Application(t), [await Proxy.start(t, broker.port), await Proxy.start(t, broker.port)]];
      const open = ({ address }) => connect(address, { backoffMsMin: 10, backoffMsMax: 20 }).on('error', () => {});
      const [first, second] = await Promise.all(proxies.map((proxy) => application.add(mode, '', { carillon: open(proxy) })));
      for (const { io } of [first, second]) io.of(/^\/tenant/);
      const user = await first.connectTo('/tenant');
      await leave(user);
      for (const proxy of proxies) proxy.cut();
      proxies[1].heal();
      second.io.on('new_namespace', () => setTimeout(() => proxies[0].heal(), 300));
      assert.ok(await returnTo(second, user));
    });

    test('a return waits for a keeper whose publisher is back first', async (t) => {
      const [application, proxies] = [new Application(t), await Promise.all([0, 1, 2].map(() => Proxy.start(t, broker.port)))];
      const clients = proxies.map(({ address }) => connect(address, { backoffMsMin: 10, backoffMsMax: 20 }).on('error', () => {}));
      t.after(() => Promise.all(clients.map((client) => client.close())));
      const split = Object.create(clients[0], { sub: { value: clients[1].sub }, close: { value: () => clients[0].close() } });
      const [first, second] = await Promise.all([split, clients[2]].map((carillon) => application.add(mode, '', { carillon })));
      for (const { io } of [first, second]) io.of(/^\/tenant/);
      const user = await first.connectTo('/tenant');
      for (const proxy of proxies) proxy.cut();
      // The report of its end waits. With it, the second server has the session, but not the events before.
      await leave(user);
      proxies[2].heal();
      second.io.on('new_namespace', () => [0, 1].forEach((index) => setTimeout(() => proxies[index].heal(), 100 + 400 * index)));
      assert.ok(await returnTo(second, user));
    });

    test('a new keeper waits for a source that changes its broker node', async (t) => {
      const [application, proxy] = [new Application(t, broker.url), await Proxy.start(t, broker.port)];
      const first = await application.add(mode, '', { carillon: connect(proxy.address, { backoffMsMin: 10, backoffMsMax: 20 }).on('error', () => {}) });
      const user = await first.connect('a');
      await Promise.all([once(user.socket, 'disconnect'), leave(user)]);
      await synchronize(first.io);
      const asked = new Promise((resolve) => first.carillon.sub.on('message', (_channel, text) => text.includes('"page"') && resolve()));
      const cut = asked.then(() => proxy.cut());
      const second = await application.add(mode);
      await cut;
      await until('the source is missed', async () => (await second.io.sockets.adapter.serverCount()) === 1);
      proxy.heal();
      await application.keepers();
      await application.close(first);
      assert.ok(await returnTo(second, user));
    });

    test('closing the connection of an absent user ends all its sessions', async (t) => {
      const { first, second } = await start(t);
      for (const { io } of [first, second]) await synchronize(io.of('/other'));
      const user = await first.connect('a');
      const client = user.client.io.socket('/other');
      t.after(() => client.close());
      await once(client, 'connect');
      await Promise.all([once(user.socket, 'disconnect'), leave(user)]);
      user.client.close();
      await synchronize(first.io);
      second.io.in('a').disconnectSockets(true);
      await synchronize(second.io);
      assert.equal(await returnTo(second, { client }), false);
    });

    test('the sessions of a killed server expire', async (t) => {
      const { application, first, second } = await start(t, { maxDisconnectionDuration: 200 });
      const user = await first.connect();
      await synchronize(first.io);
      await Promise.all([application.kill(first), leave(user)]);
      // That takes a second.
      await until('its death is known', async () => (await second.io.sockets.adapter.serverCount()) === 1);
      assert.equal(await returnTo(second, user), false);
    });

    test('one private id at two servers at once ends with one holder', async (t) => {
      const { first, second } = await start(t);
      const user = await first.connect('a');
      await leave(user);
      const holders = () => [first, second].filter(({ io }) => io.sockets.sockets.has(user.socket.id)).length;
      for (let round = 0; round < 10; round += 1) {
        const options = { transports: ['websocket'], forceNew: true, reconnection: false, auth: { pid: user.socket.pid } };
        const clients = [first, second].map(({ url }) => connectUser(url, options));
        t.after(() => clients.map((client) => client.close()));
        await Promise.all(clients.map((client) => Promise.race([once(client, 'connect'), once(client, 'disconnect')])));
        await until('at most one is left', () => holders() <= 1);
      }
      assert.ok(await returnTo(first, user));
      await until('one is left', () => holders() === 1);
    });

    test('a middleware that ends late does not harm the next socket', async (t) => {
      const { first } = await start(t);
      const [user, waiting] = [await first.connect('a'), []];
      first.io.use((_socket, next) => waiting.push(next) > 1 && next());
      await leave(user);
      user.client.connect();
      await until('the middleware runs', () => waiting.length === 1);
      await Promise.all([once(user.client, 'disconnect'), user.client.io.engine.close()]);
      assert.ok(await returnTo(first, user));
      waiting[0]();
      await pause(0);
      await tell(first, 'last', user);
    });

    test('a user who is kicked in the handler does not recover', async (t) => {
      const { first, second } = await start(t);
      const user = await first.connect();
      await leave(user);
      second.io.on('connection', (socket) => socket.disconnect());
      await returnTo(second, user);
      await until('the user is disconnected', () => user.client.disconnected);
      assert.equal(await returnTo(first, user), false);
    });

    test('a drain waits for the only user of a child namespace', async (t) => {
      const { first, second } = await start(t, {}, { cleanupEmptyChildNamespaces: true });
      for (const { io } of [first, second]) io.of(/^\/tenant/);
      const user = await first.connectTo('/tenant', 'a');
      user.socket.on('disconnect', () => user.socket.nsp.to('a').emit('news', 'away'));
      const drained = drain(first.io, { overMs: 0, lingerMs: 0 });
      await until('the server is closing', async () => (await second.io.sockets.adapter.serverCount()) === 1);
      assert.ok(await returnTo(second, user));
      assert.deepEqual(user.news, ['away']);
      await drained;
    });

    test('a child namespace is removed after its last session', async (t) => {
      const { first } = await start(t, { maxDisconnectionDuration: 300 }, { cleanupEmptyChildNamespaces: true });
      const parent = first.io.of(/^\/short/);
      await leave(await first.connectTo(`/short-${mode}`, 'a'));
      await until('it is removed', () => parent.children.size === 0);
      await until('no subscription is left', async () => (await broker.command('PUBSUB', 'CHANNELS', `*/short-${mode}#*`)).length === 0);
    });

    test('a restart of the broker ends the sessions, and doubles no event', async (t) => {
      const own = await Broker.start();
      t.after(() => own.stop());
      const { application, proxy, first, second } = await start(t, {}, {}, own);
      const user = await second.connect();
      proxy.holdReplies();
      await tell(first, 'repeated', user);
      proxy.cut();
      await own.restart();
      await until('one server is back', () => second.carillon.stats.gaps > 0);
      await until('the user is disconnected', () => user.client.disconnected);
      assert.equal(await returnTo(second, user), false);
      assert.equal(second.carillon.stats.unrecoveredGap, 1);
      proxy.heal();
      await until('both are back', () => first.carillon.stats.gaps > 0);
      await tell(first, 'back', user);
      await second.connect();
      await synchronize(second.io);
      await application.keepers();
      await leave(user);
      second.io.emit('news', 'away');
      assert.ok(await returnTo(first, user));
      await tell(second, 'last', user);
      assert.deepEqual(user.news, ['repeated', 'back', 'away', 'last']);
    });
  });
}

test('many large replays do not fill the queue of a keeper', async (t) => {
  const application = new Application(t, broker.url);
  const add = () => application.add('dynamic', broker.url, { carillon: connect(broker.url, { queueBytesMax: 4 * 1024 * 1024 }) });
  const [keeper] = [await add(), await add(), await application.keepers()];
  const [server, users] = [await add(), await Promise.all(Array.from({ length: 30 }, () => keeper.connect()))];
  await Promise.all([synchronize(server.io), ...users.map(leave)]);
  keeper.io.emit('news', 'x'.repeat(500_000));
  await synchronize(keeper.io);
  assert.ok((await Promise.all(users.map((user) => returnTo(server, user)))).every(Boolean));
  assert.deepEqual(application.servers.map(({ carillon }) => carillon.stats.queueFull), [0, 0, 0]);
});

test('a user returns to a static server while no broker runs', async (t) => {
  const proxy = await Proxy.start(t, broker.port);
  const server = await new Application(t, proxy.address).add('static');
  await until('there is a keeper', () => server.role?.isReady);
  const user = await server.connect('a');
  user.socket.data.seen = new Set([1]);
  proxy.cut();
  await leave(user);
  server.io.to('a').emit('news', 'away');
  assert.ok(await returnTo(server, user));
  assert.deepEqual([user.news, server.io.sockets.sockets.get(user.client.id).data], [['away'], { seen: new Set([1]) }]);
});
