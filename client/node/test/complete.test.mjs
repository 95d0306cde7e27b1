// A user recovers with all of their session, or not at all. Servers with the default settings run in processes that are killed.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { after, before, describe, test } from 'node:test';
import { Broker } from '../../../cluster-tests/compat/lib/broker.mjs';
import { synchronize } from '../dist/adapter.js';
import { drain } from '../dist/index.js';
import { Application, leave, returnTo, tell } from './pods/application.mjs';
import { outcomeAt, refusalAt, recordWarnings, socketOf, startPair } from './pods/pair.mjs';
import { until } from './pods/until.mjs';
import { VALUES, startVictim } from './pods/victim.mjs';

let broker;
before(async () => (broker = await Broker.start()));
after(() => broker?.stop());

/** A server in this process, and one in a process of its own with a user. */
async function startWithVictim(t, handler, namespaces = ['/']) {
  const application = new Application(t, broker.url);
  const survivor = await application.add('static');
  survivor.io.of('/other');
  const victim = await startVictim(t, broker.url, application.prefix, handler);
  const users = await victim.connect(namespaces);
  return { survivor, victim, users, user: users[0] };
}

function reportAt({ carillon }, part) {
  let hasArrived = false;
  carillon.sub.on('message', (_channel, text) => (hasArrived ||= text.includes(part)));
  return until(`a report with ${part} arrives`, () => hasArrived);
}

const startTwo = (t) => startPair(t, broker.url, 'static');

describe('sessions', { concurrency: true }, () => {
  test('a kill ends a session whose callback may not have joined its room', async (t) => {
    const { survivor, victim, user } = await startWithVictim(t, 'callback');
    await tell(survivor, 'seen', user);
    await victim.kill();
    assert.equal(await outcomeAt(survivor, user), 'unfinished');
  });

  test('a kill ends a session whose promise has been pending for over 10 s', async (t) => {
    const { survivor, victim, user } = await startWithVictim(t, 'slow');
    await reportAt(survivor, '"login":');
    await victim.kill();
    assert.equal(await outcomeAt(survivor, user), 'unfinished');
  });

  test('a kill ends such a session at the server to which its user has moved', async (t) => {
    const { survivor, victim, user } = await startWithVictim(t, 'callback');
    await leave(user);
    assert.equal(await outcomeAt(survivor, user), 'recovered');
    await victim.kill();
    await until('the user is disconnected', () => user.client.disconnected);
    assert.equal(await outcomeAt(survivor, user), 'unfinished');
  });

  test('a session of a handler without a promise survives a later kill', async (t) => {
    const { survivor, victim, user } = await startWithVictim(t, 'callback');
    await Promise.all([reportAt(survivor, '"started":'), victim.ask('callBack')]);
    await victim.kill();
    assert.equal(await outcomeAt(survivor, user), 'recovered');
    assert.ok(socketOf(survivor, user).rooms.has('late'));
  });

  test('a drain waits for such a session', async (t) => {
    const { first, second } = await startTwo(t);
    first.io.on('connection', () => {});
    const user = await first.connect('a');
    const drained = drain(first.io);
    await once(user.client, 'disconnect');
    await drained;
    assert.equal(await outcomeAt(second, user), 'recovered');
  });

  const KICKS = {
    'by its room': [(io) => io.in('a').disconnectSockets(true), 'disconnected'],
    'by a room that it has got since': [(io) => [io.in('a').socketsJoin('banned'), io.in('banned').disconnectSockets(true)], 'disconnected'],
    'by a room that it has lost since': [(io) => [io.socketsLeave('a'), io.in('a').disconnectSockets(true)], 'recovered'],
    'that leaves the connection open': [(io) => io.in('a').disconnectSockets(), 'recovered'],
  };
  for (const [how, [kick, outcome]] of Object.entries(KICKS)) {
    test(`after a kill and a kick ${how}, the other namespace is ${outcome}`, async (t) => {
      const { survivor, victim, users } = await startWithVictim(t, 'async', ['/', '/other']);
      await victim.kill();
      users[0].client.close();
      kick(survivor.io);
      for (const namespace of ['/', '/other']) await synchronize(survivor.io.of(namespace));
      assert.equal(await outcomeAt(survivor, users[1]), outcome);
    });
  }

  test('values that JSON would change survive a kill', async (t) => {
    const { survivor, victim, user } = await startWithVictim(t, 'values');
    await victim.kill();
    assert.equal(await outcomeAt(survivor, user), 'recovered');
    assert.deepEqual(socketOf(survivor, user).data, VALUES);
  });

  const OF_OLD_SOCKET = {
    'a late kick': ({ socket }) => socket.disconnect(true),
    'a local kick': ({ socket }) => socket.nsp.local.in('a').disconnectSockets(true),
    'a kick of a session that cannot be stored': ({ socket }) => socket.nsp.in('a').disconnectSockets(true),
  };
  for (const [what, kick] of Object.entries(OF_OLD_SOCKET)) {
    test(`${what} ends the other namespace of an absent user`, async (t) => {
      if (what.includes('late')) recordWarnings(t);
      const { first, second } = await startTwo(t);
      for (const { io } of [first, second]) await synchronize(io.of('/other'));
      const user = await first.connect('a');
      if (what.includes('stored')) user.socket.data.id = 1n;
      const client = user.client.io.socket('/other');
      t.after(() => client.close());
      await once(client, 'connect');
      await Promise.all([once(user.socket, 'disconnect'), leave(user)]);
      user.client.close();
      await synchronize(first.io);
      kick(user);
      for (const namespace of ['/', '/other']) await synchronize(first.io.of(namespace));
      assert.equal(await outcomeAt(second, { client }), 'disconnected');
    });
  }

  test('a session beyond 32 namespaces of a connection does not recover', async (t) => {
    const { first } = await startTwo(t);
    first.io.of(/^\/\d+$/);
    const [user, clients] = [await first.connect(), []];
    t.after(() => clients.forEach((client) => client.close()));
    while (clients.length < 32) await once(clients[clients.push(user.client.io.socket(`/${clients.length}`)) - 1], 'connect');
    await leave(user);
    assert.ok(await returnTo(first, user));
    await until('all have returned', () => clients.every(({ connected }) => connected));
    assert.deepEqual([clients.map(({ recovered }) => recovered), first.reasons], [[...Array(31).fill(true), false], ['size']]);
  });

  class Account {
    name = 'ann';
  }
  const LOST = { 'an instance': new Account(), 'a URL': new URL('http://a'), 'a function': () => {}, 'a symbol': Symbol('a'), 'an instance in a Map': new Map([[1, new Account()]]) };
  for (const [what, value] of Object.entries(LOST)) {
    test(`${what} in socket.data prevents a recovery, and the error names the field`, async (t) => {
      const { first, second } = await startTwo(t);
      const user = await first.connect();
      user.socket.data.held = { value };
      await leave(user);
      assert.equal(await refusalAt(second, user), 'data');
      assert.deepEqual([socketOf(second, user).data, second.io.sockets.adapter.sids.size], [{}, 1]);
      assert.match(second.errors.join(), /socket\.data\.held has an instance of a class/);
    });
  }

  const WRITES = { 'a field': (socket) => (socket.data.account = new Account()), 'all data': (socket) => (socket.data = new Account()) };
  for (const [what, write] of Object.entries(WRITES)) {
    test(`an instance in ${what} recovers only if the middleware sets it again`, async (t) => {
      const { first, second } = await startTwo(t);
      let runs = 0;
      first.io.use((socket, next) => next(void (socket.recovered || write(socket))));
      second.io.use((socket, next) => next(void [write(socket), (runs += 1)]));
      const user = await first.connect();
      await leave(user);
      assert.deepEqual([await outcomeAt(second, user), runs], ['recovered', 1]);
      await leave(user);
      assert.equal(await refusalAt(first, user), 'data');
    });
  }

  test('a change that JSON does not show is stored', async (t) => {
    const { first, second, killFirst } = await startTwo(t);
    const user = await first.connect();
    user.socket.data.seen = new Set([1]);
    await synchronize(first.io);
    user.socket.data.seen.add(2);
    await killFirst(user);
    assert.ok(await returnTo(second, user));
    assert.deepEqual(socketOf(second, user).data, { seen: new Set([1, 2]) });
  });

  test('a room that no other server can name prevents a recovery', async (t) => {
    const { first, second } = await startTwo(t);
    const [room, outcomes] = [{ id: 1 }, []];
    for (const hasLeft of [false, true]) {
      const user = await first.connect(room);
      if (hasLeft) user.socket.leave(room);
      await leave(user);
      outcomes.push(await outcomeAt(second, user));
    }
    assert.deepEqual(outcomes, ['data', 'recovered']);
  });
});
