// What ends a session, what does not, and the reason that the application gets.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { after, before, describe, test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { Broker } from '../../../cluster-tests/compat/lib/broker.mjs';
import { Proxy } from '../../../cluster-tests/compat/lib/proxy.mjs';
import { synchronize } from '../dist/adapter.js';
import { drain } from '../dist/index.js';
import { REASONS } from '../dist/unrecovered.js';
import { hang, leave, returnTo, tell } from './pods/application.mjs';
import { LocalServer } from './pods/local-server.mjs';
import { outcomeAt, recordWarnings, refusalAt, socketOf, startPair } from './pods/pair.mjs';
import { until } from './pods/until.mjs';

let broker;
before(async () => (broker = await Broker.start()));
after(() => broker?.stop());

const leaveOnBothSides = (user) => Promise.all([once(user.socket, 'disconnect'), leave(user)]);
const startTwo = (t, ...more) => startPair(t, broker.url, ...more);

for (const mode of ['static', 'dynamic']) {
  const start = (t, ...more) => startTwo(t, mode, ...more);

  describe(`${mode} servers`, { concurrency: 3 }, () => {
    const LATE = {
      join: [(socket) => socket.join('b'), 'changed'],
      leave: [(socket) => socket.leave('a'), 'changed'],
      'change of data': [(socket) => (socket.data.role = 'guest'), 'changed'],
      kick: [(socket) => socket.disconnect(), 'disconnected'],
    };
    for (const [name, [change, reason]] of Object.entries(LATE)) {
      test(`a late ${name} ends the session wherever the user is`, async (t) => {
        const { first, second } = await start(t);
        for (const server of [first, second]) {
          const user = await first.connect('a');
          await leave(user);
          assert.ok(await returnTo(server, user));
          change(user.socket);
          await until('the user is disconnected', () => user.client.disconnected);
          await synchronize(first.io);
          assert.equal(await outcomeAt(server, user), reason);
        }
      });
    }

    test('tidying up after a disconnect ends no session', async (t) => {
      const { first, second } = await start(t);
      const user = await first.connect('a');
      const { socket } = user;
      socket.on('disconnect', () => {
        socket.leave('a');
        socket.data.isOnline = false;
      });
      await leave(user);
      await until('the listener has run', () => socket.data.isOnline === false);
      socket.join('a');
      await synchronize(first.io);
      assert.equal(await outcomeAt(second, user), 'recovered');
    });

    test('a leave while disconnecting ends the session', async (t) => {
      const { first, second } = await start(t);
      const user = await first.connect('a');
      user.socket.on('disconnecting', () => user.socket.leave('a'));
      await leave(user);
      assert.equal(await outcomeAt(second, user), 'changed');
    });

    test('an assignment to data that has waited ends the session', async (t) => {
      const { first, second } = await start(t);
      const user = await first.connect('a');
      user.socket.data.role = await leave(user).then(() => outcomeAt(second, user));
      await until('the user is disconnected', () => user.client.disconnected);
      assert.equal(await outcomeAt(second, user), 'changed');
    });

    for (const [kind, handler] of Object.entries({ 'a promise': () => new Promise(() => {}), 'no promise': () => {} })) {
      test(`a kill during a handler with ${kind} ends the session`, async (t) => {
        const { first, second, killFirst } = await start(t);
        first.io.on('connection', handler);
        const user = await first.connect();
        await killFirst(user);
        assert.equal(await outcomeAt(second, user), 'unfinished');
      });
    }

    test('synchronize stores socket.data', async (t) => {
      const { first, second, killFirst } = await start(t);
      const user = await first.connect('a');
      await synchronize(first.io);
      user.socket.data.role = 'guest';
      await killFirst(user);
      assert.ok(await returnTo(second, user));
      assert.deepEqual([socketOf(second, user).data, second.carillon.stats.recovered], [{ role: 'guest' }, 1]);
    });

    test('a change of rooms costs in proportion to itself', async (t) => {
      const { application, first, second, killFirst } = await start(t);
      const user = await first.connect();
      let bytes = 0;
      second.carillon.sub.on('pmessage', (pattern, _channel, text) => (bytes += pattern === '*' && text.includes(user.socket.pid) ? text.length : 0));
      await second.carillon.sub.psubscribe('*');
      await hang(user);
      for (let room = 0; room < 1_000; room += 1) {
        await user.socket.join(`a room with the number ${room}`);
        if (room % 3 === 0) user.socket.leave(`a room with the number ${room - 1}`);
        if (room % 111 === 0) for (const other of [room - 1, room, room + 1]) first.io.to(`a room with the number ${other}`).emit('news', other);
        await nextTurn();
      }
      const rooms = new Set(user.socket.rooms);
      await killFirst(user);
      assert.ok(bytes < 1_500_000, `${bytes} bytes`);
      const third = await application.add(mode);
      assert.ok(await returnTo(third, user));
      assert.deepEqual([socketOf(third, user).rooms, user.news], [rooms, Array.from({ length: 10 }, (_, index) => 111 * index)]);
    });

    test('a session that cannot be stored harms only its own recovery', async (t) => {
      const { first, second } = await start(t);
      const users = [await first.connect('x'.repeat(10_000_000)), await first.connect(), await first.connect(), await first.connect()];
      users[2].socket.data.seen = new WeakSet();
      users[1].socket.data.id = 1n;
      await tell(second, 'still connected', ...users);
      await Promise.all(users.map(leave));
      const outcomes = [await outcomeAt(second, users[0]), await outcomeAt(second, users[1]), await refusalAt(second, users[2]), await outcomeAt(second, users[3])];
      assert.deepEqual(outcomes, ['size', 'data', 'data', 'recovered']);
    });

    test('archiveBytesMax limits the events, and stats count the rest', async (t) => {
      const { first, second } = await start(t, { adapter: { archiveBytesMax: 1_000_000 } });
      const user = await first.connect('quiet');
      for (const outcome of ['recovered', 'archive']) {
        await leave(user);
        second.io.to('quiet').emit('news', 'away');
        for (let event = 0; event < (outcome === 'archive' ? 11 : 9); event += 1) second.io.to('busy').emit('news', 'x'.repeat(100_000));
        await synchronize(second.io);
        assert.deepEqual([await outcomeAt(second, user), second.carillon.stats.evicted > 0], [outcome, outcome === 'archive']);
      }
    });

    test('a long replay continues where its connection broke', async (t) => {
      const { application, first, second } = await start(t);
      const servers = [first, second, await application.add(mode)];
      const user = await first.connect('a');
      await leaveOnBothSides(user);
      // Each keeper has its own events first.
      for (let number = 0; number < 600; number += 1) servers[number % 2].io.to('a').emit('news', number);
      for (const { io } of servers) await synchronize(io);
      for (const [attempt, events] of [170, 0, 200, 1, 228].entries()) {
        const total = user.news.length + events;
        const returned = returnTo(servers[attempt % 3], user);
        const { transport } = user.client.io.engine;
        // The first two packets open the connection and the namespace.
        let left = 2 + events;
        transport.onData = (data) => left-- > 0 && Object.getPrototypeOf(transport).onData.call(transport, data);
        assert.ok(await returned);
        await until('a part arrives', () => user.news.length === total);
        await hang(user);
      }
      assert.ok(await returnTo(first, user));
      await tell(second, 'last', user);
      for (const sender of [0, 1]) assert.deepEqual(user.news.filter((number) => number % 2 === sender), Array.from({ length: 300 }, (_, index) => 2 * index + sender));
    });

    test('a child namespace outlasts two drains without its users', async (t) => {
      const { application, first, second } = await start(t, { cleanupEmptyChildNamespaces: true });
      const parentOf = ({ io }) => io.of((_name, _auth, next) => next(null, true));
      const [, parent] = [first, second].map(parentOf);
      const user = await first.connectTo('/tenant', 'a');
      user.socket.on('disconnect', () => user.socket.nsp.to('a').emit('news', 'away'));
      await drain(first.io, { overMs: 0, lingerMs: 0 });
      assert.equal(parent.children.size, 0, 'the application sees no namespace');
      const third = await application.add(mode);
      parentOf(third);
      await synchronize(third.io);
      await drain(second.io, { overMs: 0, lingerMs: 0 });
      assert.ok(await returnTo(third, user));
      assert.deepEqual([user.news, await third.io.of('/tenant').serverSideEmitWithAck('question')], [['away'], []]);
      await until('the standby has closed', async () => (await broker.command('PUBSUB', 'CHANNELS', `*${application.prefix.slice(1, -1)}?#/tenant#${'?'.repeat(16)}`)).length === 1);
    });
  });
}

test('users from before the first broker get a new session', async (t) => {
  const proxy = await Proxy.start(t, broker.port);
  proxy.cut();
  const server = await LocalServer.start(proxy.address, {}, {});
  t.after(() => server.stop());
  const user = await server.connect('a');
  proxy.heal();
  await until('the user is disconnected', () => user.client.disconnected);
  assert.equal(await outcomeAt(server, user), 'gap');
});

test('a server without a broker recovers no user of another one', async (t) => {
  const [{ application, first }, proxy] = [await startTwo(t, 'static'), await Proxy.start(t, broker.port)];
  const isolated = await application.add('static', proxy.address);
  const user = await first.connect('secret');
  await isolated.connect();
  await until('it is a keeper', () => isolated.role?.isReady);
  await synchronize(first.io);
  proxy.cut();
  user.socket.leave('secret');
  await leave(user);
  assert.equal(await outcomeAt(isolated, user), 'timeout');
});

test('a long replay over long polling begins with a small response', async (t) => {
  const { first } = await startTwo(t, 'static');
  const [user, sizes] = [await first.connect(), []];
  await leaveOnBothSides(user);
  for (let number = 0; number < 200; number += 1) first.io.emit('news', number, 'x'.repeat(1_000));
  first.io.engine.on('flush', (_connection, packets) => packets.length > 1 && sizes.push(packets.length));
  user.client.io.opts.transports = ['polling'];
  assert.ok(await returnTo(first, user));
  await tell(first, 200, user);
  assert.deepEqual(user.news, [...Array(201).keys()]);
  assert.ok(sizes[0] <= 10 && sizes.length <= 6, `the responses have ${sizes} packets`);
});

test('a sign-out beside a second namespace ends the session', async (t) => {
  const { first } = await startTwo(t, 'static');
  first.io.of('/other');
  const user = await first.connect('a');
  const other = user.client.io.socket('/other');
  t.after(() => other.close());
  await once(other, 'connect');
  await Promise.all([once(other, 'disconnect'), user.client.disconnect().connect()]);
  await synchronize(first.io);
  assert.equal(await outcomeAt(first, user), 'disconnected');
});

const TOO_LATE = {
  'a leave in disconnecting': (socket) => socket.on('disconnecting', function tidyUp() { socket.leave('a'); }),
  'a late join': (socket) => socket.on('disconnect', () => setImmediate(function tidyUp() { socket.join('b'); })),
  'a late kick': (socket) => socket.on('disconnect', () => setImmediate(function tidyUp() { socket.disconnect(); })),
  'a late change of data': (socket) => socket.on('disconnect', () => setImmediate(function tidyUp() { socket.data.isIdle = true; })),
};
for (const [what, prepare] of Object.entries(TOO_LATE)) {
  test(`${what} gets one warning with its stack`, async (t) => {
    const [warnings, { first }] = [recordWarnings(t), await startTwo(t, 'static')];
    for (const user of [await first.connect('a'), await first.connect('a')]) {
      prepare(user.socket);
      await leaveOnBothSides(user);
      await synchronize(first.io);
      assert.equal(await returnTo(first, user), false);
    }
    assert.deepEqual(warnings('CARILLON_LATE_CHANGE').map((text) => /at \S*tidyUp .*sessions\.test\.mjs/.test(text)), [true]);
  });
}

test('a handler that fails ends the session, and the application hears of it', async (t) => {
  const { first, second } = await startTwo(t, 'static');
  const [error, listeners, warnings] = [new Error('no database'), process.listeners('unhandledRejection'), recordWarnings(t)];
  t.after(() => listeners.forEach((listener) => process.on('unhandledRejection', listener)));
  const unhandled = once(process.removeAllListeners('unhandledRejection'), 'unhandledRejection');
  first.io.on('connection', async () => Promise.reject(await nextTurn(error)));
  const user = await first.connect('a');
  assert.equal((await unhandled)[0], error);
  await leave(user);
  second.io.on('connection', () => {
    const failed = Promise.reject(error);
    failed.catch(() => {});
    return failed;
  });
  assert.equal(await outcomeAt(second, user), 'unfinished');
  assert.match(warnings(undefined).join(), /handler of connection has failed\nError: no database/, 'one that is caught ends no process');
});

test('a change of data is stored without a look at idle sockets', async (t) => {
  const { application, first, second } = await startTwo(t, 'static');
  let looks = 0;
  first.io.use((socket, next) => next(void (socket.data.probe = { toJSON: () => void (looks += 1) })));
  const [user] = [await first.connect(), await first.connect()];
  let isStored = false;
  second.carillon.sub.on('message', (_channel, text) => (isStored ||= text.includes('"name":"ann"')));
  await synchronize(first.io);
  delete user.socket.data.probe;
  looks = 0;
  user.socket.data.name = 'ann';
  await until('the change is stored', () => isStored);
  assert.equal(looks, 0);
  await Promise.all([application.kill(first), leave(user)]);
  assert.ok(await returnTo(second, user));
  assert.deepEqual(socketOf(second, user).data, { name: 'ann' });
});

test('the manual has a row for each reason', () => {
  const manual = readFileSync(new URL('../RECOVERY.md', import.meta.url), 'utf8');
  assert.deepEqual([...manual.matchAll(/^\| `(\w+)` \|/gm)].map(([, reason]) => reason), REASONS);
});
