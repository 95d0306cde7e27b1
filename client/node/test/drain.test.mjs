// Draining a Socket.IO server, with real clients.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import cluster from 'node:cluster';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { test } from 'node:test';
import { setTimeout as pause } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { Server } from 'socket.io';
import { io as connectUser } from 'socket.io-client';
import { Broker } from '../../../cluster-tests/compat/lib/broker.mjs';
import { within } from '../../../cluster-tests/compat/lib/wait.mjs';
import { drain } from '../dist/index.js';
import { NO_HARM, rollingUpdate } from './pods/rolling-update.mjs';
import { until } from './pods/until.mjs';

async function serve(t) {
  const http = createServer();
  const io = new Server(http);
  t.after(() => io.close());
  await once(http.listen(0, '127.0.0.1'), 'listening');
  return { http, io, port: http.address().port };
}

function openUser(t, port, options) {
  const user = connectUser(`http://127.0.0.1:${port}`, { transports: ['websocket'], forceNew: true, reconnection: false, ...options });
  t.after(() => user.close());
  return user;
}

const outcomeOf = (user) => Promise.race(['connect', 'connect_error'].map((event) => once(user, event).then(() => event)));

for (const transport of ['websocket', 'polling']) {
  test(`drain closes ${transport} clients gradually, without a broker`, async (t) => {
    const { http, io, port } = await serve(t);
    const open = () => openUser(t, port, { transports: [transport] });
    const users = Array.from({ length: 4 }, open);
    await Promise.all(users.map((user) => once(user, 'connect')));

    const startMs = performance.now();
    const ends = users.map(async (user) => ({ reason: (await once(user, 'disconnect'))[0], ms: performance.now() - startMs }));
    const drained = [drain(io, { overMs: 800, lingerMs: 1_000 }), drain(io, { overMs: 0 })];
    assert.equal(await outcomeOf(open()), 'connect_error');
    for (const [index, { reason, ms }] of (await Promise.all(ends)).sort((a, b) => a.ms - b.ms).entries()) {
      assert.match(reason, /^transport /, 'the client would reconnect');
      assert.ok(ms > index * 200 - 100, `client ${index} was closed after ${ms} ms`);
    }
    await Promise.all(drained);
    assert.equal(http.listening, false);
  });

  test(`drain delivers the events on the way to and from a ${transport} client`, async (t) => {
    const { io, port } = await serve(t);
    const received = new Set();
    io.on('connection', (socket) => socket.onAny((event) => received.add(event)));
    const user = openUser(t, port, { transports: [transport] }).onAny((event) => received.add(event));
    await once(user, 'connect');
    user.emit('up');
    io.emit('down');
    await drain(io, { overMs: 0, lingerMs: 0 });
    assert.deepEqual(received, new Set(['up', 'down']));
  });
}

test('a close during a drain waits for it', async (t) => {
  const { io, port } = await serve(t);
  const reasons = [];
  io.on('connection', (socket) => socket.on('disconnect', (reason) => reasons.push(reason)));
  await Promise.all([0, 1].map(() => once(openUser(t, port), 'connect')));
  void drain(io, { overMs: 200, lingerMs: 0 });
  await new Promise((resolve) => io.close(resolve));
  assert.deepEqual(reasons.map((reason) => reason === 'server shutting down'), [false, false]);
});

test('drain ends although a client does not answer', async (t) => {
  const { io, port } = await serve(t);
  const user = openUser(t, port);
  await once(user, 'connect');
  user.io.engine.transport.off('packet');
  await Promise.all([once(user, 'disconnect'), drain(io, { overMs: 0, lingerMs: 0 })]);
});

test('a draining worker leaves the shared port to the others', async (t) => {
  cluster.setupPrimary({ exec: fileURLToPath(new URL('lib/draining-worker.mjs', import.meta.url)) });
  t.after(() => Object.values(cluster.workers).forEach((worker) => worker.process.kill('SIGKILL')));
  const old = cluster.fork();
  const [{ port }] = await once(old, 'listening');
  const user = openUser(t, port);
  await once(user, 'connect');
  await once(cluster.fork(), 'listening');

  old.process.kill('SIGINT');
  await once(user, 'disconnect');
  for (let attempt = 0; attempt < 6; attempt += 1) assert.equal(await outcomeOf(openUser(t, port)), 'connect');
  old.send('?');
  await within('the listeners of `close` wait for the end of the drain', once(old, 'message'));
});

test('drain moves the users whom a cluster engine relays, and takes no more', async (t) => {
  const { http, io: { engine }, port } = await serve(t);
  const user = openUser(t, port);
  await once(user, 'connect');
  // `@socket.io/cluster-engine` keeps a WebSocket like this if another server has its session.
  const sid = user.io.engine.id;
  engine._remoteTransports = new Map([[sid, engine.clients[sid].transport]]);
  delete engine.clients[sid];

  const drained = drain({ engine, close() {} }, { overMs: 0, lingerMs: 500, httpServer: http });
  const rejected = once(engine, 'connection_error');
  openUser(t, port, { query: { sid } });
  await within('the user has left', once(user, 'disconnect'));
  assert.equal((await rejected)[0].context.name, 'MIDDLEWARE_FAILURE');
  await drained;
  assert.equal(http.listening, false);
});

test('drain leaves no relayed poll open for a load balancer to repeat', async (t) => {
  const { io: { engine }, port } = await serve(t);
  const users = [0, 1].map(() => openUser(t, port, { transports: ['polling'] }));
  await Promise.all(users.map((user) => once(user, 'connect')));
  const [early, late] = Object.values(engine.clients);
  await until('both users poll', () => early.transport.writable && late.transport.writable);
  Object.assign(engine, { clients: {}, _remoteTransports: new Map([[early.id, early.transport]]), _requests: new Map([[1, {}]]) });

  const ends = users.map(async (user) => (await once(user, 'disconnect'))[0]);
  const drained = drain({ engine, close() {} });
  const [[rejection]] = await Promise.all([once(engine, 'connection_error'), fetch(`http://127.0.0.1:${port}/socket.io/?EIO=4&transport=polling&sid=other`)]);
  assert.equal(rejection.context.name, 'MIDDLEWARE_FAILURE');
  // The server of the second session answers only now.
  engine._remoteTransports.set(late.id, late.transport);
  engine._requests.clear();
  await drained;
  assert.deepEqual(await within('the users have left', Promise.all(ends)), ['transport close', 'transport close']);
});

test('drain waits for a slow user whose WebSocket another server relays', async (t) => {
  const { io: { engine }, port } = await serve(t);
  const user = openUser(t, port);
  await once(user, 'connect');
  engine._remoteTransports = new Map();
  Object.defineProperties(engine.clients[user.io.engine.id].transport, { name: { value: 'polling' }, doClose: { value: (done) => done() } });

  const { ws } = user.io.engine.transport;
  ws.pause();
  const drained = drain({ engine, close() {} }, { overMs: 0, lingerMs: 0 });
  await pause(1_200);
  ws.resume();
  await Promise.all([within('the user has left', once(user, 'disconnect')), drained]);
});

test('drain rejects invalid arguments', async () => {
  for (const overMs of [-1, NaN, Infinity, '5']) await assert.rejects(drain(new Server(), { overMs }), { code: 'INVALID', message: /^overMs is/ });
  await assert.rejects(drain(new Server()), { code: 'INVALID', message: /attached to an HTTP server/ });
});

test('users keep their state and events while all servers are replaced', async (t) => {
  const broker = await Broker.start();
  t.after(() => broker.stop());
  const before = { address: broker.url, draining: { overMs: 300, lingerMs: 200 } };
  const { harm, reconnects } = await rollingUpdate({ before, userCount: 20, rate: 50, client: { reconnectionDelay: 100 } });
  assert.deepEqual(harm, NO_HARM);
  assert.ok(reconnects >= 20);
});

test('the benchmark of a move loses nothing in a burst', () => {
  const benchmark = fileURLToPath(new URL('../../../cluster-tests/measure/node/move.mjs', import.meta.url));
  const table = execFileSync(process.execPath, [benchmark, ...'--users 400 --seconds 1 --runs 1 static'.split(' ')], { encoding: 'utf8' });
  assert.match(table, /drain .* 0 \| 0 \|\n\| kill .* 0 \| 0 \|\n$/);
});
