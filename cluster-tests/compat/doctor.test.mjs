// `carillon doctor` beside real Socket.IO servers: on one node, on three, and behind sidecars.

import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import { hostname } from 'node:os';
import { describe, test } from 'node:test';
import { setTimeout as pause } from 'node:timers/promises';
import { Server } from 'socket.io';
import { adapters } from './lib/adapters.mjs';
import { brokerName } from './lib/broker.mjs';
import { assertNoFindings, doctor } from './lib/doctor.mjs';
import { LoneRedis } from './lib/node.mjs';
import { STEP_MS, Scene } from './lib/scene.mjs';
import { settings } from './lib/settings.mjs';
import { Sidecar } from './lib/sidecar.mjs';
import { START_TIMEOUT_MS, eventually } from './lib/wait.mjs';

const require = createRequire(import.meta.url);
const { Emitter } = require('@socket.io/redis-emitter');

const SHARDED = 'sharded dynamic';
const MODES = ['classic', SHARDED, 'streams'];
/** A sidecar reports a slow reader within 6 s, and the doctor watches for 5. */
const REPORT_MS = 4_000;

/** By the key of its application and the name of the client that makes it: the kind of its finding, a part of the text, and the mistake. */
const mistakes = {
  environments: ['two_databases', 'key "environments" use different databases: 2 in database 0, 1 in database 1', async (scene, name) => {
    const production = await scene.user(await scene.application('classic', name));
    const staging = await scene.server(name, 'classic', name, { db: 1 });
    scene.repeat(() => staging.emit('test'));
    await eventually("staging's event at a user of production", () => production.got.includes('test'));
  }],
  database: ['other_stream', 'key "database" use different databases: 2 in database 0, 1 in database 1', async (scene, name) => {
    await scene.application('streams', name);
    await scene.server(name, 'streams', name, { db: 1 });
  }],
  streamName: ['other_stream', '"forgotten" in database 0 reached only 1', async (scene, name) => {
    await scene.application('streams', name);
    const io = await scene.server(name, 'streams', name, { streamName: 'forgotten' });
    scene.repeat(() => io.emit('chat'));
  }],
  twoAdapters: ['other_adapter', '1 with the classic adapter, 2 with the sharded', async (scene, name) => {
    await scene.application(SHARDED, name);
    await scene.server(name, 'classic', name);
  }],
  mode: ['other_mode', 'key "mode"', async (scene, name) => {
    await scene.application(SHARDED, name);
    const io = await scene.server(name, 'sharded static', name);
    scene.repeat(() => io.to('lobby').emit('chat'));
  }],
  parser: ['other_parser', 'these write JSON', async (scene, name) => {
    await scene.application('classic', name);
    await scene.emitter(name, { key: name, parser: { encode: JSON.stringify } });
  }],
  reconnects: ['reconnects', 'has lost its subscriptions', async (scene, name) => {
    const { subscriber } = await scene.server(name, 'classic', name);
    scene.repeat(() => subscriber.status === 'ready' && subscriber.commandQueue.length === 0 && subscriber.disconnect(true));
  }],
  slow: ['blocked', 'read too slowly', async (scene, name) => {
    const { subscriber, publisher } = await scene.server(name, 'classic', name);
    await subscriber.subscribe(name);
    subscriber.stream.pause();
    for (let mib = 0; mib < 20; mib++) await publisher.publish(name, Buffer.alloc(1 << 20));
  }],
  queue: ['unknown_command', 'lacks: lpush', async (scene, name) => {
    const client = await scene.connect(name);
    scene.repeat(() => client.lpush('jobs', 'job').catch(() => {}));
  }],
};

for (const [word, mode] of [['Classic', 'classic'], ['Sharded', SHARDED], ['Streams', 'streams']]) {
  mistakes[`hung${word}`] = ['silent_server', `1 of 3 servers did not respond to fetchSockets within 5 s, the default timeout (key "hung${word}"`, async (scene, name) => {
    const [io, hung] = [await scene.application(mode, name), await scene.process(mode, name)];
    await eventually('three servers', async () => (await io.sockets.adapter.serverCount()) === 3);
    hung.pause();
    scene.repeat(() => io.fetchSockets().catch(() => {}));
  }];
  mistakes[`stray${word}`] = ['stray_subscriber', `key "stray${word}"`, async (scene, name) => {
    await scene.application(mode, name);
    const client = await scene.connect(name);
    await client[mode === SHARDED ? 'ssubscribe' : 'subscribe'](`${name}${mode === 'classic' ? '-request' : ''}#/#`);
  }];
  if (mode !== 'streams') mistakes[`deaf${word}`] = ['not_subscribed', `key "deaf${word}"`, async (scene, name) => {
    await scene.application(mode, name);
    const io = await scene.server(name, mode, name, {}, { port: scene.redis.clientPort });
    scene.repeat(() => io.emit('chat'));
  }];
  if (mode !== 'streams') mistakes[`twice${word}`] = ['answers_twice', `key "twice${word}"`, async (scene, name) => {
    const io = await scene.application(mode, name);
    // With ioredis, a second sharded adapter replaces the listeners of the first one.
    const clients = [await scene.connectNodeRedis(name), await scene.connectNodeRedis(name)];
    const create = () => adapters[mode].create(...clients, name);
    new Server({ adapter: create() }).adapter(create());
    scene.repeat(() => io.fetchSockets().catch(() => {}));
  }];
  if (mode !== 'classic') mistakes[`emitter${word}`] = ['other_adapter', `key "emitter${word}"`, async (scene, name) => {
    await scene.application(mode, name);
    await scene.emitter(name, { key: name });
  }];
}

/** What only a sidecar with `--keys-at` knows. It reports its host, and no client. */
const besideRedis = {
  shared: ['shared_publisher', 'One connection', async (scene, name) => {
    const io = await scene.server(name, 'classic', name, { port: scene.keeping.port });
    await io.publisher.hset('cache', 'field', 'value');
    scene.repeat(() => io.emit('chat'));
  }],
  stream: ['streams_at_redis', 'go through the Redis', async (scene, name) => {
    const io = await scene.server(name, 'streams', name, { port: scene.keeping.port });
    scene.repeat(() => io.emit('chat'));
  }],
};

for (const { setting, start, hasSidecars } of settings) {
  describe(`the doctor with ${setting}`, { skip: brokerName === 'redis' && 'Redis has no doctor' }, () => {
    test('names each mistake and its client, and nothing else', async (context) => {
      const scene = await Scene.start(context, start);
      scene.redis = scene.keep(await LoneRedis.start());
      const keysAt = ['--keys-at', `redis://127.0.0.1:${scene.redis.clientPort}`];
      if (hasSidecars) scene.keeping = scene.keep(await Sidecar.start([scene.broker.nodes[0].clientPort], keysAt));
      const all = Object.entries({ ...mistakes, ...(hasSidecars && besideRedis) });
      await Promise.all(all.map(([name, [, , make]]) => make(scene, name)));
      await pause(hasSidecars ? REPORT_MS : 2 * STEP_MS);

      // The burst for the slow reader can shorten the history.
      const findings = (await doctor(scene.broker.asked)).findings.filter(({ kind }) => kind !== 'short_history');
      for (const [name, [kind, text]] of all) {
        const found = findings.find((finding) => finding.kind === kind && finding.seen.includes(text));
        assert.equal(found?.at.length, 1, `${name} in ${JSON.stringify(findings, null, 1)}`);
        // Whether a node notices it, too, depends on the buffers of the kernel.
        if (kind === 'blocked' && hasSidecars && found.at[0] === hostname()) continue;
        const hasName = kind !== 'silent_server' && !(name in besideRedis);
        assert.equal(/^(\w+)@/.exec(found.at[0])?.[1], hasName ? name : undefined);
      }
      assert.doesNotMatch(JSON.stringify(findings), /still sends/, 'a paused server sends nothing');
      assert.equal(findings.length, all.length, JSON.stringify(findings, null, 1));
    });

    test('notes rooms and namespaces that look wrong', async (context) => {
      const scene = await Scene.start(context, start);
      const [classic, sharded] = [await scene.server('web', 'classic', 'shop'), await scene.server('web', SHARDED, 'game')];
      const emitter = new Emitter(classic.publisher, { key: 'shop' });
      sharded.sockets.adapter.addAll('socket', new Set(['user:7', '1-12']));
      await Promise.all([classic, sharded].map(({ subscriber }) => subscriber.ping()));
      // The doctor cannot order a subscription and a message within 100 ms, because they may be at different shards.
      await pause(STEP_MS);
      classic.of('/chat').emit('chat');
      for (const room of [42, `user:${undefined}`]) emitter.to(room).emit('order');
      for (const room of ['User-7', '11-2']) sharded.to(room).emit('move');
      await pause(STEP_MS);
      const { notes, table } = await assertNoFindings(scene.broker.asked);
      assert.deepEqual(table.unheard.map((row) => [row.is_empty_room, row.messages, row.nearest.name]), [[true, 2, 'game#/#1-12#']]);
      const text = notes.map(({ seen }) => seen).join(' ');
      assert.match(text, /send only in "\/chat".*"User-7", and there is also a room "user:7".*42, which is a number.*"user:undefined"/);
    });

    test('finds nothing in empty rooms, unused namespaces and rolling updates', async (context) => {
      const scene = await Scene.start(context, start);
      const places = [...MODES, 'carillon'].flatMap((mode, index) => [0, 1].map(() => [mode, `app-${index}`]));
      const servers = await Promise.all(places.map((place) => scene.process(...place)));
      await scene.emitter('jobs', { key: 'app-0' });
      await scene.emitter('jobs', { key: 'app-0' }, '/tenant-7');
      scene.repeat(() => {
        for (const server of servers) {
          server.tell('emit', { to: ['empty'], event: 'chat' });
          server.tell('fetchSockets', {});
          server.tell('emitWithAck', { namespace: '/chat', event: 'poll', timeout: START_TIMEOUT_MS });
        }
      });
      const { examined } = await assertNoFindings(scene.broker.asked, async () => {
        for (const [index, old] of servers.entries()) {
          servers[index] = await scene.process(...places[index]);
          await old.stop();
        }
      });
      assert.equal(examined.filter((line) => line.startsWith('2 servers')).length, 4, examined.join('\n'));

      if (!hasSidecars) return;
      await assertNoFindings(scene.broker.asked, async () => {
        const [node] = scene.broker.nodes;
        await node.terminate();
        await assertNoFindings(scene.broker.asked);
        node.start();
        await node.ready();
      });
    });
  });
}
