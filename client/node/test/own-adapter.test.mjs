// What applications pass to Carillon's adapter and its emitter.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { after, before, test } from 'node:test';
import { createAdapter as createClassic } from '@socket.io/redis-adapter';
import { Emitter } from '@socket.io/redis-emitter';
import { Server } from 'socket.io';
import { Broker } from '../../../cluster-tests/compat/lib/broker.mjs';
import { Proxy } from '../../../cluster-tests/compat/lib/proxy.mjs';
import { countUsers, createAdapter, synchronize } from '../dist/adapter.js';
import { createEmitter } from '../dist/emitter.js';
import { connect } from '../dist/index.js';
import { Application, leave, returnTo, tell } from './pods/application.mjs';
import { LocalServer } from './pods/local-server.mjs';
import { until } from './pods/until.mjs';

let broker;
before(async () => (broker = await Broker.start()));
after(() => broker?.stop());

async function start(t, mode, more, recovery = {}) {
  const application = new Application(t, broker.url, recovery);
  const [first, second] = [await application.add(mode, broker.url, more), await application.add(mode, broker.url, more)];
  if (recovery) await application.keepers();
  return { application, first, second };
}

for (const mode of ['static', 'dynamic']) {
  test(`${mode}: any value is a room`, async (t) => {
    const { first, second } = await start(t, mode, { adapter: { counts: (room) => room.startsWith('n') } });
    const rooms = [null, undefined, 7, NaN, { toString: 1 }, [[{ toString: 1 }]], Object.create(null)];
    const user = await first.connect(...rooms, 10n, Symbol('room'));
    for (const room of rooms) first.io.to([room]).emit('news', 'here');
    await tell(first, 'all', user);
    // No other server can name these, so they would prevent the recovery.
    for (const room of [...user.socket.rooms]) if (![user.socket.id, null, 7].includes(room)) user.socket.leave(room);
    await leave(user);
    for (const room of [7, '7', { toString: 1 }, { toJSON: () => 7 }]) second.io.to(room).emit('news', room);
    assert.ok(await returnTo(second, user));
    assert.deepEqual(user.news, [...rooms.map(() => 'here'), 'all', 7, 7]);
    assert.deepEqual([...first.errors, ...second.errors].map((error) => /room that is no string or number/.test(error)), [true]);
  });

  test(`${mode}: two servers on one client hear and count`, async (t) => {
    const adapter = { counts: true };
    const { application, first, second } = await start(t, mode, { adapter }, false);
    const twin = await application.add(mode, broker.url, { adapter, carillon: first.carillon });
    const users = [await first.connect('a'), await twin.connect('a')];
    await tell(second, 'both', ...users);
    assert.deepEqual([await countUsers(first.io, 'a'), await twin.io.sockets.adapter.serverCount()], [2, 3]);
    await twin.io.close();
    await tell(second, 'one', users[0]);
    assert.equal(await countUsers(first.io, 'a'), 1);
  });

  test(`${mode}: a reopened namespace keeps its count`, async (t) => {
    const { first } = await start(t, mode, { adapter: { counts: true }, cleanupEmptyChildNamespaces: true }, false);
    first.io.of(/^\/doc/).on('connection', (socket) => socket.join('a'));
    const { client, socket } = await first.connectTo('/doc');
    assert.equal(await countUsers(socket.nsp, 'a'), 1);
    await Promise.all([once(socket, 'disconnect'), once(client.disconnect().connect(), 'connect')]);
    assert.equal(await countUsers(first.io.of('/doc'), 'a'), 1);
  });
}

test('dates stay dates, also from emitters', async (t) => {
  const { application, first, second } = await start(t, 'static', { adapter: { redisEmitter: true } });
  const [{ socket }, sent] = [await second.connect(), []];
  socket.onAnyOutgoing((_event, value) => sent.push(value));
  const value = { at: new Date(5), deep: [[new Date(6)]], text: new Date(7).toJSON(), bytes: Buffer.from([1]) };
  for (const sender of [first.io, createEmitter(first.carillon, application), new Emitter(first.carillon.pub)]) sender.emit('news', value);
  await until('all arrive', () => sent.length === 3);
  assert.deepEqual(sent, [value, value, value]);
});

test('emitters reach the servers themselves, and do not count as one', async (t) => {
  const { application, first, second } = await start(t, 'static', { adapter: { redisEmitter: 'key' } });
  await first.carillon.pub.publish('key#/#', 'not MessagePack');
  for (const emitter of [createEmitter(first.carillon, application), new Emitter(first.carillon.pub, { key: 'key' })]) {
    emitter.serverSideEmit('job', 1);
    assert.deepEqual(await once(second.io, 'job'), [1]);
  }
  assert.equal(await second.io.sockets.adapter.serverCount(), 2);
  await until('the unreadable message is reported', () => /default parser/.test(second.errors.join()));
});

test('a namespace works for the handlers of its last user', async (t) => {
  const { first, second } = await start(t, 'dynamic', { cleanupEmptyChildNamespaces: true }, false);
  const [parent] = [first, second].map(({ io }) => io.of(/^\/doc/));
  const [last, other] = [await first.connectTo('/doc', 'a'), await second.connectTo('/doc', 'a')];
  const { nsp } = last.socket.disconnect();
  assert.equal((await nsp.fetchSockets()).length, 1);
  await until('it is removed', () => parent.children.size === 0);
  nsp.to('a').emit('news', 'left');
  await until('the event arrives', () => other.news.includes('left'));
});

test('an adapter can be set twice', async (t) => {
  const { first, second } = await start(t, 'static');
  const user = await first.connect();
  await synchronize(second.io.adapter(second.io.adapter()));
  await leave(user);
  assert.ok(await returnTo(second, user));
  await tell(first, 'last', user);
  assert.equal((await first.io.fetchSockets()).length, 1);
});

test('data that is no JSON is missing only for its own user', async (t) => {
  const { first, second } = await start(t, 'static', {}, false);
  for (const id of [1n, 2]) (await first.connect()).socket.data = { id, name: 'ann' };
  const sockets = await second.io.fetchSockets();
  assert.deepEqual(sockets.map(({ data, handshake }) => [data, handshake.address]), [[{ name: 'ann' }, '127.0.0.1'], [{ id: 2, name: 'ann' }, '127.0.0.1']]);
  assert.throws(() => sockets[0].data.id, /data\.id of the socket \S+ is at another server, and JSON cannot express it/);
});

test('an acknowledgement that is no JSON does not arrive as undefined', async (t) => {
  const { first, second } = await start(t, 'static', {}, false);
  const { socket } = await first.connect();
  const { acks } = socket;
  // Parsers such as msgpack give the server values that JSON lacks.
  socket.acks = { set: (_id, answer) => answer(1n), delete: (id) => acks.delete(id), clear() {} };
  await assert.rejects(second.io.timeout(300).emitWithAck('question'), /timed out/);
});

test('each event that cannot be sent is reported', async (t) => {
  const { first } = await start(t, 'static', {}, false);
  for (const [index, events] of [1, 2].entries()) {
    for (let event = 0; event < events; event += 1) first.io.to('elsewhere').emit('news', 1n);
    await until('the loss is reported', () => first.errors.length > index);
    assert.match(first.errors[index], new RegExp(`^${events} commands? failed: a message cannot be sent to other servers: .*BigInt`));
  }
});

test('requests of a new server wait for one that is slow to introduce itself', async (t) => {
  const [application, proxy] = [new Application(t, broker.url, false), await Proxy.start(t, broker.port)];
  const slow = await application.add('static', proxy.address);
  const { client } = await slow.connect();
  client.on('question', (answer) => answer('yes'));
  await synchronize(slow.io);
  proxy.holdReplies();
  const { io } = await application.add('static');
  const answers = Promise.all([io.fetchSockets().then(({ length }) => length), io.timeout(20_000).emitWithAck('question')]);
  // Each check of the other servers greets four times.
  let greetings = 0;
  application.servers[1].carillon.sub.on('message', (_channel, text) => (greetings += text.startsWith('{"type":1,')));
  await Promise.race([answers, until('it has asked again', () => greetings > 5)]);
  proxy.heal();
  assert.deepEqual(await answers, [1, ['yes']]);
});

test('requests do not wait for a closed server that the broker still counts', async (t) => {
  const [application, proxy] = [new Application(t, broker.url, false), await Proxy.start(t, broker.port)];
  const staying = await application.add('static');
  const [fast, late] = [connect(broker.url), connect(proxy.address)];
  t.after(() => [fast, late].forEach(({ pub, sub }) => [pub.disconnect(), sub.disconnect()]));
  const io = new Server().adapter(createAdapter({ pub: fast.pub, sub: late.sub }, application));
  await synchronize(io);
  proxy.stall();
  await io.sockets.adapter.close();
  await fast.pub.ping();
  await staying.carillon.sub.ping();
  assert.deepEqual(await staying.io.fetchSockets(), []);
});

test('the first request of a server finds the users of the others', async (t) => {
  const [application, proxy] = [new Application(t, broker.url, false), await Proxy.start(t, broker.port)];
  await synchronize((await (await application.add('static')).connect()).socket.nsp);
  // Its publisher is connected before its subscriber.
  proxy.stall();
  const [fast, late] = [connect(broker.url), connect(proxy.address)];
  t.after(() => Promise.all([fast.close(), late.close()]));
  const io = new Server().adapter(createAdapter({ pub: fast.pub, sub: late.sub }, application));
  t.after(() => io.sockets.adapter.close());
  const sockets = io.fetchSockets();
  await fast.pub.ping();
  proxy.heal();
  assert.equal((await sockets).length, 1);
});

test('allRooms has the rooms of all servers', async (t) => {
  const { first, second } = await start(t, 'dynamic');
  const ids = [await first.connect('a'), await second.connect('a', 'b')].map(({ socket }) => socket.id);
  assert.deepEqual(await first.io.sockets.adapter.allRooms(), new Set([...ids, 'a', 'b']));
});

test('synchronize waits until a slow server has applied a leave', async (t) => {
  const [{ application, first, second }, proxy] = [await start(t, 'static'), await Proxy.start(t, broker.port)];
  const { socket } = await (await application.add('static', proxy.address)).connect('a');
  proxy.holdReplies();
  first.io.socketsLeave('a');
  const isMember = synchronize(first.io).then(() => socket.rooms.has('a'));
  await tell(first, 'meanwhile', await second.connect());
  proxy.heal();
  assert.equal(await isMember, false);
});

test('wrong arguments say what is right', (t) => {
  const [carillon, modern] = [connect(broker.url), connect(broker.url, { api: 'node-redis' })];
  t.after(() => Promise.all([carillon.close(), modern.close()]));
  assert.throws(() => createAdapter(carillon.pub, carillon.sub), /use createAdapter\(connect\(address\)\)/);
  assert.throws(() => createAdapter(modern), /cannot use api "node-redis"/);
  for (const archiveBytesMax of [64, '64mb', NaN]) assert.throws(() => createAdapter(carillon, { archiveBytesMax }), /use a number of bytes/);
  assert.throws(() => createEmitter(), /use createEmitter\(connect\(address\)\)/);
  assert.throws(() => createEmitter(carillon).emit('news', () => {}), /acknowledgement/);
  assert.throws(() => createEmitter(carillon).emit('disconnect'), /reserves/);
});

test('a prefix that is the key of a classic adapter is named as the cause', async (t) => {
  const carillon = connect(broker.url);
  t.after(() => carillon.close());
  // Its own parser would end this process.
  const parser = { decode: () => ['other', { nsp: '/other' }] };
  new Server().adapter(createClassic(carillon.pub, carillon.sub, { key: 'shop', parser }));
  await carillon.sub.ping();
  const servers = [await LocalServer.start(broker.url, { prefix: 'shop' }), await LocalServer.start(broker.url, { prefix: 'shop-2' })];
  t.after(() => Promise.all(servers.map((server) => server.stop())));
  for (const { carillon: { sub, pub } } of servers) await sub.ping().then(() => pub.ping());
  assert.deepEqual(servers.map(({ errors }) => errors.map((error) => /prefix "shop" is the key of .* classic adapter/.test(error))), [[true], []]);
});

test('users recover if maxDisconnectionDuration is undefined', async (t) => {
  const { first, second } = await start(t, 'static', {}, { maxDisconnectionDuration: undefined });
  const user = await first.connect();
  await tell(first, 'seen', user);
  await leave(user);
  second.io.emit('news', 'missed');
  assert.ok(await returnTo(second, user));
  assert.deepEqual(user.news, ['seen', 'missed']);
});
