// Compares the subscription modes of Socket.IO's sharded adapter with 5, 20 and 50 servers, all in this process.
//
//   node test/judge/modes.mjs
//
// Each room has members at two servers, one of which emits to it.

import { createShardedAdapter } from '@socket.io/redis-adapter';
import { Server } from 'socket.io';
import { Broker } from '../../../../cluster-tests/compat/lib/broker.mjs';
import { open } from './clients.mjs';

const ROOMS = 100;
const EVENTS = 10_000;
const TEXT = 'x'.repeat(200);

async function measure(port, count, subscriptionMode) {
  const clients = await Promise.all(Array.from({ length: count }, () => open('ioredis', `127.0.0.1:${port}`)));
  const servers = clients.map(({ pub, sub }) => new Server({ adapter: createShardedAdapter(pub, sub, { subscriptionMode }) }));
  for (let room = 0; room < ROOMS; room += 1) {
    for (const at of [room, room + 1]) servers[at % count].of('/').adapter.addAll(`user${room}`, new Set([`room${room}`]));
  }
  const settle = async () => {
    for (const side of ['pub', 'sub']) await Promise.all(clients.map((client) => client[side].ping()));
  };
  await settle();
  let deliveries = 0;
  for (const { sub } of clients) sub.on('smessageBuffer', () => (deliveries += 1));
  const before = process.cpuUsage();
  for (let event = 0; event < EVENTS; event += 1) {
    const room = event % ROOMS;
    servers[room % count].to(`room${room}`).emit('said', TEXT);
    if (event % 500 === 499) await settle();
  }
  const { user, system } = process.cpuUsage(before);
  for (const { pub, sub } of clients) for (const client of [pub, sub]) client.disconnect();
  return `${deliveries / EVENTS} deliveries, ${Math.round((user + system) / EVENTS)} µs`;
}

const broker = await Broker.start();
// The first run includes the compilation of the code.
await measure(broker.port, 5, 'static');
console.log('| servers | `"static"` | `"dynamic"` |\n|---|---|---|');
for (const count of [5, 20, 50]) console.log(`| ${count} | ${await measure(broker.port, count, 'static')} | ${await measure(broker.port, count, 'dynamic')} |`);
await broker.stop();
