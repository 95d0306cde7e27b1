// Counts of users, with real clients and servers.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { setTimeout as pause } from 'node:timers/promises';
import { Broker } from '../../../cluster-tests/compat/lib/broker.mjs';
import { countUsers, createAdapter, watchUsers } from '../dist/adapter.js';
import { LocalServer } from './pods/local-server.mjs';
import { Pod } from './pods/pod.mjs';
import { until } from './pods/until.mjs';
import { User } from './pods/user.mjs';

let broker;
before(async () => (broker = await Broker.start()));
after(() => broker?.stop());

async function start(t, counts = true) {
  const server = await LocalServer.start(broker.url, { prefix: t.name, counts });
  t.after(() => server.stop());
  return server;
}

test('the users of a killed server leave the count', async (t) => {
  const server = await start(t);
  const notices = [];
  watchUsers(server.io, 'lobby', (users) => notices.push(users));
  const pod = await Pod.start({ address: broker.url, options: { prefix: t.name, counts: true } });
  t.after(() => pod.stop());
  for (let index = 0; index < 5; index += 1) new User(() => pod.url, ['lobby'], { reconnection: false });
  await server.connect('lobby');
  await until('all are counted', () => notices.at(-1) === 6);
  assert.equal(await countUsers(server.io.of('/other'), 'lobby'), 0);
  await pod.stop();
  await until('one is left', () => notices.at(-1) === 1);
  assert.equal(await countUsers(server.io, 'lobby'), 1);
});

test('a count is right while it changes, and notices are limited', async (t) => {
  const [server, reader] = [await start(t), await start(t)];
  const room = `any name # \ud800 ${'long '.repeat(100)}`;
  const [{ socket }] = await Promise.all(Array.from({ length: 8 }, () => server.connect(room)));
  await until('all are counted', async () => (await countUsers(reader.io, room)) === 8);
  const [seen, notices, startMs] = [new Set(), [], performance.now()];
  const stop = watchUsers(reader.io, room, (users) => notices.push(users));
  // All four bits differ between 7 and 8.
  for (let change = 0; change < 100; change += 1) {
    const users = 7 + (change % 2);
    await (users === 7 ? socket.leave(room) : socket.join(room));
    for (let count; count !== users; seen.add(count)) count = await countUsers(reader.io, room);
  }
  assert.deepEqual([...seen].sort(), [7, 8]);
  stop();
  const { length } = notices;
  assert.ok(length >= 1 && length <= 2 + (performance.now() - startMs) / 95, `${length} notices`);

  server.io.local.disconnectSockets();
  await until('no subscription is left', async () => (await broker.command('PUBSUB', 'CHANNELS', `${t.name}*#count#*`)).length === 0);
  await pause(200);
  assert.equal(notices.length, length, 'the watch has ended');
});

test('counts return after a restart of the broker', async (t) => {
  const server = await start(t);
  // Without a connection, which the gap would close.
  server.io.sockets.adapter.addAll('resident', new Set(['lobby']));
  assert.equal(await countUsers(server.io, 'lobby'), 1, 'a join of this server counts at once');
  await broker.restart();
  await until('the server is back', () => server.carillon.stats.gaps > 0);
  await server.connect('lobby');
  await until('both are counted', async () => (await countUsers(server.io, 'lobby')) === 2);
});

test('rooms that are not counted are an error', async (t) => {
  const [none, some] = [await start(t, false), await start(t, (room) => room.startsWith('chat:'))];
  await assert.rejects(countUsers(none.io, 'lobby'), { code: 'INVALID', message: /counts: true/ });
  await assert.rejects(countUsers(some.io, 'lobby'), { code: 'INVALID', message: /'lobby' is not counted/ });
  assert.throws(() => createAdapter(some.carillon, { counts: 'all' }), { code: 'INVALID' });
  for (let room = 0; room < 1_000; room += 1) watchUsers(some.io, `chat:${room}`, () => {});
  assert.throws(() => watchUsers(some.io, 'chat:more', () => {}), /1000 rooms are already watched/);
});
