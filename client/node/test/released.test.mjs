// Servers with the adapter of a release beside the present one.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { Broker } from '../../../cluster-tests/compat/lib/broker.mjs';
import { synchronize } from '../dist/adapter.js';
import { Application, hang, leave, returnTo, tell } from './pods/application.mjs';
import { build, hasCommit } from './pods/builds.mjs';
import { outcomeAt, refusalAt, socketOf } from './pods/pair.mjs';
import { NO_HARM, rollingUpdate } from './pods/rolling-update.mjs';
import { until } from './pods/until.mjs';

const LAST_RELEASE = 'c75c792';
const RELEASE_BEFORE = 'e2f00cb';
const OLDER_RELEASES = ['7db205e', '6584c1d'];
const MODES = ['static', 'dynamic'];

let broker;
before(async () => (broker = await Broker.start()));
after(() => broker?.stop());

/** The tests get a function that returns the build. */
function beside(commit, tests) {
  describe(`beside ${commit}`, { skip: !hasCommit(commit) && `history: this checkout lacks the commit ${commit}: use a clone with the whole history` }, () => {
    let folder, dist;
    before(() => (dist = build(commit, (folder = mkdtempSync(join(tmpdir(), 'carillon-release-'))))));
    after(() => rmSync(folder, { recursive: true }));
    tests(() => dist);
  });
}

const nameInAuth = (socket) => socket.handshake.auth.name;

/** An old server with these options, and a present one with `identify`. A middleware of both stores the name in `field`. */
async function startWithLogins(t, dist, { identify, skipMiddlewares, field }) {
  const application = new Application(t, broker.url, { skipMiddlewares });
  const servers = [await application.add('static', broker.url, { dist, adapter: { identify } }), await application.add('static', broker.url, { adapter: { identify: nameInAuth } })];
  for (const { io } of servers) io.use((socket, next) => next(void (socket.data[field] = nameInAuth(socket))));
  return servers;
}

/** Neither server can check the owner of a session of the other. */
function ownersAreUnknown(dist, skipMiddlewares, field) {
  test(`no session moves without identify (skipMiddlewares: ${skipMiddlewares}, field: ${field})`, async (t) => {
    const [old, next] = await startWithLogins(t, dist(), { skipMiddlewares, field });
    for (const [from, to] of [[old, next], [next, old]]) {
      const user = await from.connectWith({ auth: { name: 'ann' } });
      await leave(user);
      assert.equal(await outcomeAt(to, user), 'auth');
    }
  });
}

beside(LAST_RELEASE, (dist) => {
  /** The old server is the first keeper. */
  async function start(t) {
    const application = new Application(t, broker.url);
    const old = await application.add('static', broker.url, { dist: dist() });
    await until('there is a keeper', () => old.role?.isReady);
    const servers = [old, await application.add('static'), await application.add('static')];
    await until('all are keepers', () => servers.every(({ role }) => role?.isReady));
    return servers;
  }

  test('an old keeper passes on the values that JSON would change', async (t) => {
    const [old, first, second] = await start(t);
    const user = await first.connect();
    for (const ms of [1, 2]) {
      user.socket.data.at = new Date(ms);
      await synchronize(first.io);
    }
    await leave(user);
    assert.ok(await returnTo(second, user));
    assert.deepEqual(socketOf(second, user).data, { at: new Date(2) });
    await leave(user);
    assert.ok(await returnTo(old, user));
    assert.deepEqual(socketOf(old, user).data, { at: new Date(2).toJSON() });
  });

  test('a Set that an old server would drop prevents a recovery in both directions', async (t) => {
    const [old, next] = await start(t);
    for (const [from, to] of [[old, next], [next, old]]) {
      const user = await from.connect();
      user.socket.data.seen = new Set([1]);
      await leave(user);
      assert.equal(await outcomeAt(to, user), 'data');
    }
  });

  test('a handler without a promise prevents no move in either direction', async (t) => {
    const [old, next] = await start(t);
    for (const { io } of [old, next]) io.on('connection', () => {});
    for (const [from, to] of [[old, next], [next, old]]) {
      const user = await from.connect('a');
      await leave(user);
      assert.ok(await returnTo(to, user));
    }
  });

  test('an old keeper ends no other namespace of a user who has left the room of a kick', async (t) => {
    const servers = await start(t);
    const [old, next] = servers;
    for (const { io } of servers) await io.of('/other').adapter.synchronize();
    const user = await next.connect('a');
    const client = user.client.io.socket('/other');
    t.after(() => client.close());
    await once(client, 'connect');
    // The whole report, with the room and the other namespace, precedes the leave.
    user.socket.data.at = new Date();
    await synchronize(next.io);
    user.socket.leave('a');
    await synchronize(next.io);
    next.io.in('a').disconnectSockets(true);
    for (const { io } of [next, old]) for (const namespace of ['/', '/other']) await io.of(namespace).adapter.synchronize();
    await leave(user);
    user.client.close();
    assert.equal(await outcomeAt(old, { client }), 'recovered');
  });

  for (const skipMiddlewares of [false, true]) {
    test(`only the owner moves in both directions (skipMiddlewares: ${skipMiddlewares})`, async (t) => {
      const [old, next] = await startWithLogins(t, dist(), { identify: (socket) => socket.data.user, skipMiddlewares, field: 'user' });
      const user = await old.connectWith({ auth: { name: 'ann', iat: 0 } });
      const moves = [[next, 'ann', outcomeAt, 'recovered'], [old, 'ann', outcomeAt, 'recovered'], [next, 'bob', refusalAt, 'auth'], [old, 'eve', outcomeAt, 'auth']];
      for (const [server, name, move, outcome] of moves) {
        await leave(user);
        user.client.auth = { name, iat: user.client.auth.iat + 1 };
        assert.equal(await move(server, user), outcome, name);
      }
    });

    ownersAreUnknown(dist, skipMiddlewares, 'nickname');
  }

  test('a session of an old server without identify continues for the id that it has found', async (t) => {
    const [old, next] = await startWithLogins(t, dist(), { skipMiddlewares: true, field: 'userId' });
    for (const [name, move, outcome] of [['ann', outcomeAt, 'recovered'], ['bob', refusalAt, 'auth']]) {
      const user = await old.connectWith({ auth: { name: 'ann' } });
      await leave(user);
      user.client.auth = { name };
      assert.equal(await move(next, user), outcome);
    }
  });

  test('a server without logins continues no session that has had an owner', async (t) => {
    const [old, next] = await start(t);
    old.io.use((socket, done) => done(void (socket.user = socket.handshake.auth.isInstance ? new Map() : 'ann')));
    for (const isInstance of [false, true]) {
      const user = await old.connectWith({ auth: { isInstance } });
      await leave(user);
      assert.equal(await outcomeAt(next, user), 'auth');
    }
  });

  movesBetweenReleases(dist);

  for (const oldMode of MODES) {
    test(`users miss nothing while ${oldMode} servers are killed and replaced`, async () => {
      const after = { address: broker.url, options: { subscriptionMode: oldMode, prefix: `update-${oldMode}` } };
      const { harm } = await rollingUpdate({ before: { ...after, dist: dist() }, after, signal: 'SIGKILL', userCount: 20, rate: 50, client: { reconnectionDelay: 100 } });
      assert.deepEqual(harm, NO_HARM);
    });
  }
});

beside(RELEASE_BEFORE, (dist) => {
  test('a connection that hangs at an old server is taken over', async (t) => {
    const application = new Application(t, broker.url);
    const [old, next] = [await application.add('static', broker.url, { dist: dist() }), await application.add('static')];
    const user = await old.connect();
    await tell(old, 'first', user);
    await hang(user);
    assert.ok(await returnTo(next, user));
  });

  ownersAreUnknown(dist, false, 'user');
  ownersAreUnknown(dist, true, 'user');
  movesBetweenReleases(dist);
});

function movesBetweenReleases(dist) {
  for (const oldMode of MODES) {
    for (const mode of MODES) {
      test(`a user moves from ${oldMode} to ${mode}, back, and again`, async (t) => {
        const application = new Application(t, broker.url);
        const old = await application.add(oldMode, broker.url, { dist: dist() });
        const user = await old.connect('a');
        await tell(old, 'first', user);
        await leave(user);
        old.io.to('a').emit('news', 'before the update');
        await old.carillon.pub.ping();

        const next = await application.add(mode);
        assert.ok(await returnTo(next, user));
        await leave(user);
        next.io.socketsLeave('b');
        next.io.to('a').emit('news', 'from the new');
        await synchronize(next.io);
        assert.ok(await returnTo(old, user));
        await tell(old, 'from the old', user);
        await application.close(old);
        await leave(user);
        next.io.to('a').emit('news', 'away');
        assert.ok(await returnTo(next, user));
        await tell(next, 'last', user);
        assert.deepEqual(user.news, ['first', 'before the update', 'from the new', 'from the old', 'away', 'last']);
      });
    }
  }
}

for (const commit of OLDER_RELEASES) {
  beside(commit, (dist) => {
    test('events cross, and an error says why users do not recover', async (t) => {
      const application = new Application(t, broker.url);
      const [old, next] = [await application.add('static', broker.url, { dist: dist() }), await application.add('static')];
      const [moving, staying] = [await old.connect(), await next.connect()];
      await tell(old, 'from the old', moving, staying);
      await tell(next, 'from the new', moving, staying);
      await leave(moving);
      assert.equal(await returnTo(next, moving), false);
      assert.match(next.errors.join(), /^another server has the adapter of 0.2.0 or older[^;]*; update all servers to 0.3.0 first[^;]*$/);
    });
  });
}
