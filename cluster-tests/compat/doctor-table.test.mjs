// The facts that `carillon doctor` and `carillon trace` show, and the set-ups that they must not accuse. doctor.test.mjs has the findings.

import assert from 'node:assert/strict';
import { readFileSync, readdirSync } from 'node:fs';
import { hostname } from 'node:os';
import { describe, test } from 'node:test';
import { setTimeout as pause } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { brokerName } from './lib/broker.mjs';
import { doctor, runDoctor } from './lib/doctor.mjs';
import { LoneRedis } from './lib/node.mjs';
import { freePort } from './lib/ports.mjs';
import { Program } from './lib/program.mjs';
import { STEP_MS, Scene } from './lib/scene.mjs';
import { settings } from './lib/settings.mjs';
import { Sidecar } from './lib/sidecar.mjs';
import { Trace } from './lib/trace.mjs';
import { START_TIMEOUT_MS, eventually } from './lib/wait.mjs';

const [oneNode, threeNodes] = settings.map(({ start }) => start);
const at = (path) => fileURLToPath(new URL(path, import.meta.url));
const named = (...names) => names.map((name) => `${name}@127.0.0.1`);
const ofKind = (list, kind) => list.filter((one) => one.kind === kind);
const application = ({ table }, key) => table.applications.find((one) => one.key === key);

/** The first report that `isComplete`. */
async function reportWith({ broker }, isComplete) {
  let report;
  const probe = async () => isComplete((report = await doctor(broker.asked))) || pause(STEP_MS);
  await eventually('a complete report', probe, { timeoutMs: START_TIMEOUT_MS, describe: () => JSON.stringify(report, null, 1) });
  return report;
}

const text = async ({ broker }) => (await runDoctor('--admin-addr', `127.0.0.1:${broker.asked.adminPort}`)).output;

async function sidecarWithRedis(scene) {
  const redis = scene.keep(await LoneRedis.start());
  return scene.keep(await Sidecar.start([scene.broker.nodes[0].clientPort], ['--keys-at', `redis://127.0.0.1:${redis.clientPort}`]));
}

describe('the table of the doctor', { concurrency: true, skip: brokerName === 'redis' && 'Redis has no doctor' }, () => {
  test('names servers, emitters, and messages that reach nobody', async (context) => {
    const scene = await Scene.start(context, oneNode);
    const [web, lost] = await Promise.all(['web', 'lost'].map((name) => scene.server(name, 'classic', 'shop', { db: 2 })));
    await web.subscriber.subscribe('orders');
    await scene.emitter('jobs', { key: 'shop' });
    await scene.emitter('typo', { key: 'shop' }, '/chats');
    await (await scene.connect('laravel')).publish('app_database_orders', 'no event of Socket.IO');
    await lost.subscriber.quit();

    const report = await reportWith(scene, ({ table }) => table.unheard.length === 2);
    const { adapter, databases, namespaces, servers, emitters, left } = application(report, 'shop');
    assert.deepEqual([adapter, databases, namespaces], ['classic', [2], ['/', '/chat']]);
    assert.deepEqual([servers, emitters, left], [named('web'), named('jobs', 'typo'), named('lost')]);
    const unheard = report.table.unheard.map(({ name, senders, nearest }) => [name, ...senders, nearest.name]).sort();
    assert.deepEqual(unheard, [['app_database_orders', ...named('laravel'), 'orders'], ['shop#/chats#lobby#', ...named('typo'), 'shop#/chat#*']]);
    assert.match(await text(scene), /Key "shop", the classic adapter, database 2\n.*\n +1 server +web@[^]*nearest: channel "orders"[^]*No findings/);

    scene.repeat(() => lost.emit('chat'));
    await reportWith(scene, (later) => application(later, 'shop').not_subscribed.includes(...named('lost')));
  });

  test('lists delivered messages, and the subscriptions of other programs', async (context) => {
    const scene = await Scene.start(context, oneNode);
    const [web, peer] = await Promise.all(['web', 'peer'].map((name) => scene.server(name, 'classic', 'shop')));
    for (const name of ['api', 'api']) await (await scene.connect(name)).subscribe('orders', 'user:1', 'user:2', 'prices.*');
    const backend = await scene.connect('backend');
    await pause(STEP_MS);
    for (const room of ['a', 'b']) web.of('/chat').to(room).emit('news');
    await web.fetchSockets();
    await backend.pipeline().publish('orders', '1').publish('orders', '1').publish('prices.eur', '2').exec();

    const { table, notes } = await reportWith(scene, (report) => report.table.delivered.length === 3 && report.table.unheard.length === 1);
    const row = (last) => table.delivered.find((one) => one.last === last);
    const news = row('of("/chat").to("b").emit("news")');
    assert.deepEqual([news.messages, news.others, news.senders, news.subscribers], [2, ['"a"'], named('web'), named('peer', 'web')]);
    assert.deepEqual(row('of("/").fetchSockets()').responders, named('peer'));
    assert.deepEqual([row('channel "orders"').repetitions, row('channel "orders"').subscribers], [1, named('api', 'api')]);
    const others = table.other_subscriptions.map(({ name, subscribers, similar_names }) => [name, subscribers.length, similar_names]);
    assert.deepEqual(others, [['channel "orders"', 2, 0], ['channel "prices.*"', 2, 0], ['channel "user:1"', 2, 1]]);
    assert.match(ofKind(notes, 'literal_wildcard')[0].seen, /"prices\.\*".*"prices\.eur"/);
    assert.match(await text(scene), /2 messages +channel "orders", from backend@[\d.]+, to api@[\d.]+ \(2 times\);\s+copies of the message just before: 1/);

    await peer.subscriber.quit();
    await reportWith(scene, (later) => later.table.delivered.some(({ subscribers }) => subscribers.includes('peer@127.0.0.1 (no longer subscribed)')));
  });

  test('a program that watches the channels of the adapter is no server', async (context) => {
    const scene = await Scene.start(context, oneNode);
    await scene.server('web', 'classic', 'shop');
    await (await scene.connect('spy')).subscribe('shop-request#/#', 'shop-response#/#');
    // The adapter of 2016 subscribes in this way.
    await (await scene.connect('ancient')).subscribe('old#/#');
    const report = await reportWith(scene, ({ findings }) => ofKind(findings, 'stray_subscriber').length === 1);
    const { servers, strays } = application(report, 'shop');
    assert.deepEqual([servers, strays, application(report, 'old')], [named('web'), named('spy'), undefined]);
    assert.deepEqual(report.table.other_subscriptions.map(({ name }) => name), ['channel "old#/#"']);
  });

  test('names a pod that has a sidecar, but no subscription', async (context) => {
    const scene = await Scene.start(context, oneNode);
    const hasPods = (...pods) => ({ table }) => table.pods_without_subscription.join() === pods.join();
    const { port } = scene.keep(await Sidecar.start([scene.broker.portOf(0)]));
    await reportWith(scene, hasPods(hostname()));
    const { subscriber } = await scene.server('web', 'classic', 'shop', { port });
    await reportWith(scene, hasPods());
    await subscriber.quit();
    await reportWith(scene, hasPods(hostname()));
  });

  test('stays readable with 100 servers', async (context) => {
    const scene = await Scene.start(context, oneNode);
    const names = Array.from({ length: 100 }, (_, index) => `web-5d8f7c9b6-${index}`);
    for (const name of names) await scene.server(name, 'classic', 'shop');
    const report = await reportWith(scene, (one) => application(one, 'shop').servers.length === 100);
    assert.deepEqual(application(report, 'shop').servers, named(...names).sort());
    const lines = (await text(scene)).split('\n');
    assert.ok(lines.length < 30 && lines.slice(0, -3).every((line) => line.length <= 120), lines.join('\n'));
  });

  test('what may be intended is a note, which names no other key', async (context) => {
    const scene = await Scene.start(context, oneNode);
    // A minute after its stop, nodes have no record of blue's servers. The same holds for an application that has none.
    await scene.emitter('jobs', { key: 'blue' });
    assert.deepEqual((await reportWith(scene, ({ notes }) => ofKind(notes, 'no_server').length === 1)).findings, []);

    const [green, staging] = [await scene.application('classic', 'green'), await scene.server('staging', 'classic', 'socket.io')];
    scene.repeat(() => staging.emit('chat') && green.emit('news'));
    const scaled = await scene.server('web', 'classic', 'scaled');
    await scaled.subscriber.quit();
    await scene.emitter('jobs', { key: 'scaled' });
    await scene.emitter('jobs', { key: 'green' });
    const isComplete = ({ notes }) => ['blue', 'scaled', 'socket.io'].every((key) => notes.some(({ seen }) => seen.includes(`"${key}"`)));
    const { findings, notes } = await reportWith(scene, isComplete);
    assert.deepEqual(findings, []);
    assert.doesNotMatch(JSON.stringify(notes), /green/);
  });

  test('notes an event that each server relays', async (context) => {
    const scene = await Scene.start(context, oneNode);
    const servers = await Promise.all(['a', 'b', 'c'].map((name) => scene.server(name, 'classic', 'shop')));
    for (const io of servers) {
      const orders = await scene.connect('relay');
      await orders.subscribe('orders', 'prices');
      orders.on('message', (channel, message) => (channel === 'orders' ? io : io.local).emit(channel, message));
      io.emit('hello', io.sockets.adapter.uid);
    }
    const [user, backend] = [await scene.user(servers[0]), await scene.connect('backend')];
    for (const channel of ['prices', 'orders']) await backend.publish(channel, '1');
    await eventually('the order arrives three times', () => user.got.filter((event) => event === 'orders').length === 3);

    const { findings, notes } = await reportWith(scene, (report) => report.notes.length > 0);
    assert.deepEqual([findings, notes.map(({ kind, at }) => [kind, at.length])], [[], [['repeated_event', 3]]]);
    assert.match(notes[0].seen, /"orders".* 3 times/);
  });

  test("Node's emitter beside Flask-SocketIO has another format", async (context) => {
    const scene = await Scene.start(context, oneNode);
    const port = await freePort();
    const url = `redis://127.0.0.1:${scene.broker.portOf(0)}`;
    const flask = scene.keep(new Program(at('.venv/bin/python'), [at('beside-redis/celery_app.py'), url, port]));
    // The server subscribes when its first user connects.
    await flask.started(() => fetch(`http://127.0.0.1:${port}/socket.io/?EIO=4&transport=polling`).catch(() => {}));
    await scene.emitter('default', {});
    await scene.emitter('channel', { key: 'flask-socketio' });
    await pause(2 * STEP_MS);

    const report = await reportWith(scene, ({ findings, notes }) => ofKind([...findings, ...notes], 'other_adapter').length === 2);
    assert.deepEqual([report.findings, report.notes].map((list) => list.map(({ at }) => at[0].split('@')[0])), [['channel'], ['default']]);
    for (const { seen } of [...report.findings, ...report.notes]) assert.match(seen, /different formats/);
    assert.equal(report.table.sections.at(-2).title, 'Channel "flask-socketio", python-socketio, database 0');
  });

  test('a server that throws in fetchSockets still sends', async (context) => {
    const scene = await Scene.start(context, oneNode);
    const [io, throwing] = [await scene.application('classic', 'shop'), await scene.server('throwing', 'classic', 'shop')];
    const { socket } = await scene.user(throwing);
    socket.data.self = socket.data;
    // The application logs unhandled rejections, and continues.
    const [listeners, log] = [throwing.subscriber.listeners('messageBuffer'), []];
    throwing.subscriber.removeAllListeners('messageBuffer');
    for (const listener of listeners) throwing.subscriber.on('messageBuffer', (...args) => listener(...args).catch((error) => log.push(error)));
    scene.repeat(() => throwing.emit('news') && io.fetchSockets().catch(() => {}));
    await eventually('it throws', () => log.length > 1);

    const { findings } = await reportWith(scene, (report) => report.findings.length > 0);
    assert.deepEqual(findings.map(({ kind, at }) => [kind, at.length, at[0].split('@')[0]]), [['silent_server', 1, 'throwing']]);
    assert.match(findings[0].advice, /^It still sends, so read its log/);
  });

  test('two databases behind --keys-at are a finding', async (context) => {
    const scene = await Scene.start(context, oneNode);
    const { port } = await sidecarWithRedis(scene);
    for (const db of [0, 1]) await scene.server(`environment${db}`, 'classic', 'shop', { port, db });
    const { findings } = await reportWith(scene, (report) => report.findings.length > 0);
    assert.deepEqual(findings.map(({ kind, at }) => [kind, at[0].split('@')[0]]), [['two_databases', 'environment1']]);
  });

  test('counts the messages that go through the Redis of --keys-at', async (context) => {
    const scene = await Scene.start(context, oneNode);
    const { port } = await sidecarWithRedis(scene);
    const io = await scene.server('web', 'classic', 'shop', { port });
    const [user, relay, backend] = [await scene.user(io), await scene.connect('relay', { port }), await scene.connect('backend', { port })];
    await relay.on('message', (channel) => io.local.emit(channel)).subscribe('orders');
    const trace = await Trace.start(context, scene.broker.asked);
    for (let index = 0; index < 200; index++) {
      await backend.multi().publish('orders', index).exec();
      await backend.eval('return redis.call("publish", "orders", ARGV[1])', 0, index);
    }
    await eventually('the user has all', () => user.got.length === 400);

    const numbers = { published: 0, scripts: 200, received: 200 };
    const { findings, table } = await reportWith(scene, (report) => report.table.through_redis[0]?.received === 200);
    assert.deepEqual([findings, table.through_redis], [[], [{ pod: hostname(), ...numbers }]]);
    assert.match(await text(scene), /does not protect .*\n.* ran 200 scripts.*; got 200 messages/);
    for (const { lines } of [trace, await Trace.start(context, scene.broker.asked)]) {
      const sum = (field) => lines.filter(({ notice }) => notice === 'through_redis').reduce((all, line) => all + line[field], 0);
      await eventually('the trace has all', () => sum('received') >= 200);
      assert.deepEqual({ published: sum('published'), scripts: sum('scripts'), received: sum('received') }, numbers);
    }
  });

  test('a paused node is no loss in the trace', async (context) => {
    const scene = await Scene.start(context, threeNodes);
    const { nodes } = scene.broker;
    const servers = await Promise.all(nodes.map(({ name, clientPort: port }) => scene.server(name, 'classic', 'shop', { port })));
    const users = await Promise.all(servers.map((io) => scene.user(io)));
    await pause(STEP_MS);
    const trace = await Trace.start(context, nodes[0], '--event', 'order');

    const threads = `/proc/${nodes[2].pid}/task`;
    const isStopped = (thread) => /^State:\sT/m.test(readFileSync(`${threads}/${thread}/status`, 'utf8'));
    process.kill(nodes[2].pid, 'SIGSTOP');
    try {
      await eventually('the signal has stopped the node', () => readdirSync(threads).every(isStopped));
      servers[0].emit('order');
      // This reply follows that of the event.
      await Promise.all([servers[0].publisher.ping(), pause(300)]);
    } finally {
      process.kill(nodes[2].pid, 'SIGCONT');
    }
    await eventually('all users have the event', () => users.every(({ got }) => got.includes('order')));
    const line = await trace.line({ event: 'order' });
    assert.deepEqual([line.count, line.count_is_lower_bound, line.unconfirmed?.length], [2, true, 3], JSON.stringify(trace.lines));
  });

  test('--redis says when Carillon gains nothing, and what would not work', async (context) => {
    const scene = await Scene.start(context, async () => {
      const redis = new LoneRedis({ name: 'redis', clientPort: await freePort(), args: ['--databases', 32] });
      redis.start();
      await redis.ready();
      return Object.assign(redis, { portOf: () => redis.clientPort });
    });
    const advice = async () => {
      const { way, reasons } = JSON.parse((await runDoctor('--json', '--redis', `redis://127.0.0.1:${scene.broker.clientPort}`)).output);
      return `${way}: ${reasons.join(' ')}`;
    };
    const backend = await scene.connect('backend');
    await backend.set('session', 'x', 'EX', 600);
    assert.match(await advice(), /^no_gain: No client has published/);

    await (await scene.connect('relay')).subscribe('orders');
    await backend.eval('return redis.call("publish", "orders", "1")', 0);
    await backend.eval('return redis.call("publish", "orders", "2")', 0);
    assert.match(await advice(), /^no_gain: Its 2 messages can all come from its 2 scripts,/);

    await backend.config('RESETSTAT');
    await (await scene.server('web', 'classic', 'shop', { db: 20 })).subscriber.ping();
    assert.match(await advice(), /^keys_at: It uses database 20, and Carillon has only 0 to 15/);
  });
});
