// Users of dynamic servers move while servers and broker nodes are killed. STEPS=300 makes it a long run.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Cluster } from '../../../cluster-tests/compat/lib/cluster.mjs';
import { SEED, randomFrom } from './lib/random.mjs';
import { Application, leave, returnTo } from './pods/application.mjs';
import { until } from './pods/until.mjs';

const STEPS = Number(process.env.STEPS ?? 12);
const SERVERS = 5;
const USERS = 8;
const ROOMS = 4;

test(`roaming users get each event once and in order (SEED=${SEED})`, async (t) => {
  const random = randomFrom(SEED);
  const pick = (list) => list[random(list.length)];
  const cluster = await Cluster.start();
  t.after(() => cluster.stop());
  const application = await Application.start(t, cluster.nodes.map(({ clientPort }) => `127.0.0.1:${clientPort}`), SERVERS);
  const { servers } = application;
  const users = [];
  while (users.length < USERS) users.push(await pick(servers).connect(`room-${users.length % ROOMS}`));
  let offsetChars = 0;
  for (const { client } of users) client.on('news', (_value, offset) => (offsetChars = Math.max(offsetChars, offset.length)));

  // Each server sends each of its numbers to all users: through their rooms, or to everybody.
  const [emitted, killed] = [new Map(), new Set()];
  const ticking = setInterval(() => {
    for (const { io } of servers) {
      const { uid } = io.sockets.adapter;
      const number = emitted.set(uid, (emitted.get(uid) ?? 0) + 1).get(uid);
      if (number % 10 === 0) io.emit('news', [uid, number]);
      else for (let room = 0; room < ROOMS; room += 1) io.to(`room-${room}`).emit('news', [uid, number]);
    }
  }, 40).unref();
  t.after(() => clearInterval(ticking));

  for (let step = 0; step < STEPS; step += 1) {
    const before = users.map(({ news }) => news.length);
    await until('events arrive', () => users.every(({ news }, index) => news.length > before[index]));
    await leave(pick(users));
    if (step % 3 === 1) {
      const keepers = await application.keepers();
      const [server, isKilled] = [pick(pick([keepers, servers])), step % 2 === 1];
      if (isKilled) killed.add(server.io.sockets.adapter.uid);
      await (isKilled ? application.kill(server) : application.close(server));
      await Promise.all(users.filter(({ client }) => client.io.uri === server.url).map(leave));
      await application.add();
    } else if (step % 12 === 6) {
      await application.routes();
      const node = pick(cluster.nodes);
      await node.kill();
      node.start();
      await cluster.complete();
    }
    const recovered = await Promise.all(users.filter(({ client }) => !client.connected).map((user) => returnTo(pick(servers), user)));
    assert.ok(recovered.every(Boolean), `all have their state in step ${step}`);
  }

  clearInterval(ticking);
  for (const [server, last] of emitted) {
    for (const { news } of users) {
      const numbers = () => news.filter(([uid]) => uid === server).map(([, number]) => number);
      if (!killed.has(server)) await until('the last event arrives', () => numbers().includes(last));
      assert.deepEqual(numbers(), numbers().map((_, index) => index + 1));
    }
  }
  assert.ok(offsetChars + 3 <= 40, `an offset has ${offsetChars} characters`);
  t.diagnostic(`${users.reduce((sum, { news }) => sum + news.length, 0)} events arrived`);
});
