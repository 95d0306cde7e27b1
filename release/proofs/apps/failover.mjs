// One Socket.IO server emits numbers, and the node of a second one is killed halfway. Prints what a user of the second one receives.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { setTimeout as pause } from 'node:timers/promises';
import { createAdapter } from '@socket.io/redis-adapter';
import { connect } from 'carillon';
import { Server } from 'socket.io';
import { io } from 'socket.io-client';

const EVENTS = 200;
setTimeout(() => assert.fail('the last event did not arrive within a minute'), 60_000);

/** @type {{ url: string, console: string, group: number }[]} */
const nodes = JSON.parse(process.argv[2]);
// A new cluster survives the loss of a node when all three vote.
for (const node of nodes) {
  for (;;) {
    const { condition, role } = await (await fetch(`${node.console}status`)).json();
    if (condition === 'serving' && ['leader', 'follower'].includes(role)) break;
    await pause(50);
  }
}
const probes = nodes.map(({ url }) => connect(url).pub);

/** @param {typeof nodes} known */
async function startServer(known) {
  const { pub, sub } = connect(known.map(({ url }) => url).join());
  const http = createServer().listen(0, '127.0.0.1');
  await once(http, 'listening');
  const { port } = /** @type {import('node:net').AddressInfo} */ (http.address());
  return { port, server: new Server(http, { adapter: createAdapter(pub, sub) }) };
}

// The receiver starts first, so the only pattern subscriber is its connection.
const receiver = await startServer(nodes);
let victim = -1;
while (victim < 0) {
  await pause(20);
  const lists = await Promise.all(probes.map((probe) => probe.call('CLIENT', 'LIST')));
  victim = lists.findIndex((list) => / psub=[1-9]/.test(String(list)));
}
const sender = await startServer([nodes[(victim + 1) % nodes.length]]);
const user = io(`http://127.0.0.1:${receiver.port}`, { transports: ['websocket'] });
await once(receiver.server, 'connection');

/** @type {number[]} */
const received = [];
user.on('number', (number) => {
  received.push(number);
  if (number === EVENTS - 1) process.stdout.write(JSON.stringify(received), () => process.exit(0));
});
for (let number = 0; number < EVENTS; number += 1) {
  if (number === EVENTS / 2) process.kill(-nodes[victim].group, 'SIGKILL');
  sender.server.emit('number', number);
  await pause(5);
}
