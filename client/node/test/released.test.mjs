// Servers with the adapter of a release beside the present one.

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { Broker } from '../../../cluster-tests/compat/lib/broker.mjs';
import { synchronize } from '../dist/adapter.js';
import { Application, hang, leave, returnTo, tell } from './pods/application.mjs';
import { build, hasCommit } from './pods/builds.mjs';
import { NO_HARM, rollingUpdate } from './pods/rolling-update.mjs';

const LAST_RELEASE = 'e2f00cb';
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

beside(LAST_RELEASE, (dist) => {
  test('a connection that hangs at an old server is taken over', async (t) => {
    const application = new Application(t, broker.url);
    const [old, next] = [await application.add('static', broker.url, { dist: dist() }), await application.add('static')];
    const user = await old.connect();
    await tell(old, 'first', user);
    await hang(user);
    assert.ok(await returnTo(next, user));
  });

  test('a refreshed token recovers in both directions, and another person does not', async (t) => {
    const application = new Application(t, broker.url, { skipMiddlewares: false });
    const old = await application.add('static', broker.url, { dist: dist() });
    const next = await application.add('static', broker.url, { adapter: { identify: (socket) => socket.data.user } });
    for (const { io } of [old, next]) io.use((socket, done) => done(void Object.assign(socket, { role: 'member' }, { data: { ...socket.data, user: socket.handshake.auth.name } })));
    const user = await old.connectWith({ auth: { name: 'ann', iat: 0 } });
    for (const [server, name, isRecovered] of [[next, 'ann', true], [old, 'ann', true], [next, 'bob', false], [old, 'eve', false]]) {
      await leave(user);
      user.client.auth = { name, iat: user.client.auth.iat + 1 };
      assert.equal(await returnTo(server, user), isRecovered, name);
    }
  });

  test('the cookie of another person does not get the session of an old server', async (t) => {
    const application = new Application(t, broker.url, { skipMiddlewares: false });
    const [old, next] = [await application.add('static', broker.url, { dist: dist() }), await application.add('static')];
    for (const { io } of [old, next]) io.use((socket, done) => done(void (socket.data.user = socket.handshake.headers.cookie)));
    for (const cookie of ['ann', 'bob']) {
      const user = await old.connectWith({ extraHeaders: { cookie: 'ann' } });
      await leave(user);
      user.client.io.opts.extraHeaders = { cookie };
      assert.equal(await returnTo(next, user), cookie === 'ann');
    }
  });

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

    test(`users miss nothing while ${oldMode} servers are killed and replaced`, async () => {
      const after = { address: broker.url, options: { subscriptionMode: oldMode, prefix: `update-${oldMode}` } };
      const { harm } = await rollingUpdate({ before: { ...after, dist: dist() }, after, signal: 'SIGKILL', userCount: 20, rate: 50, client: { reconnectionDelay: 100 } });
      assert.deepEqual(harm, NO_HARM);
    });
  }
});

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
