// A process with Socket.IO servers, controlled by pod.mjs.

import { once } from 'node:events';
import { createServer } from 'node:http';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { setTimeout as pause } from 'node:timers/promises';
import { Server, load, withoutLogins } from './builds.mjs';
import { roleIn } from './role.mjs';

const { address, adapter = 'carillon', options, recovery = true, servers = 1, draining, dist, notesRole } = JSON.parse(process.argv[2]);
const own = await load(dist);
let messages = 0;
let role;

async function openAdapter() {
  if (adapter === 'carillon') {
    const carillon = own.connect(address);
    return { adapter: own.createAdapter(carillon, { ...withoutLogins(dist), ...options }), sub: carillon.sub, close: () => carillon.close() };
  }
  const { Redis } = await import('ioredis');
  const pub = new Redis(address);
  // The last commands must reach the broker. The Streams adapter may still send others, and would crash after a QUIT.
  const close = () => pub.ping();
  if (adapter === 'streams') return { adapter: (await import('@socket.io/redis-streams-adapter')).createAdapter(pub), close };
  const { createAdapter, createShardedAdapter } = await import('@socket.io/redis-adapter');
  const sub = pub.duplicate();
  return { adapter: adapter === 'classic' ? createAdapter(pub, sub) : createShardedAdapter(pub, sub, { subscriptionMode: 'dynamic' }), sub, close };
}

async function start() {
  const { adapter, sub, close } = await openAdapter();
  for (const event of ['messageBuffer', 'pmessageBuffer', 'smessageBuffer']) sub?.on(event, () => (messages += 1));
  const http = createServer();
  const io = new Server(http, { adapter, serveClient: false, connectionStateRecovery: recovery ? {} : undefined });
  if (notesRole) sub?.on('message', (_, text) => (role = roleIn(text, io) ?? role));
  io.on('connection', async (socket) => {
    socket.on('state', (answer) => answer({ data: socket.data, rooms: [...socket.rooms].filter((room) => room !== socket.id) }));
    if (socket.recovered) return;
    socket.data.firstId = socket.id;
    await socket.join(socket.handshake.auth.rooms);
    socket.emit('signed in');
  });
  await once(http.listen(0, '127.0.0.1'), 'listening');
  return { io, close, url: `http://127.0.0.1:${http.address().port}` };
}

const all = await Promise.all(Array.from({ length: servers }, start));
/** The number of the last event for each room. */
const emitted = {};
let isTicking = false;
const delays = monitorEventLoopDelay();

const operations = {
  /** Emits numbered events to the rooms in turn. Resolves with the last numbers after `count` events, or after `stopTicking`. */
  async tick({ rooms, rate, count = Infinity, afterMs = 0 }) {
    isTicking = true;
    for (let [index, startMs] = [0, performance.now() + afterMs]; isTicking && index < count; index += 1) {
      const waitMs = startMs + (index * 1_000) / rate - performance.now();
      if (waitMs > 0) await pause(waitMs);
      const room = rooms[index % rooms.length];
      emitted[room] = (emitted[room] ?? 0) + 1;
      all[index % servers].io.to(room).emit('tick', `${process.pid} ${room}`, emitted[room]);
    }
    return emitted;
  },
  stopTicking: () => (isTicking = false),
  drain: (options) => own.drain(all[0].io, options),
  /** Since the first call. */
  longestBlockMs() {
    delays.enable();
    return delays.max / 1e6;
  },
  isKeeper: () => role?.isReady === true,
  serverCount: () => all[0].io.sockets.adapter.serverCount(),
  usage: () => ({ messages, us: process.cpuUsage().user + process.cpuUsage().system }),
};

process.on('message', async ({ id, operation, args }) => process.send({ id, result: await operations[operation](args) }));
process.once('disconnect', () => process.exit(1));
process.once('SIGTERM', async () => {
  await Promise.all(all.map(({ io, close }) => (draining ? own.drain(io, draining) : io.close()).then(close)));
  process.exit(0);
});
process.send({ urls: all.map(({ url }) => url) });
