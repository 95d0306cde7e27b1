// Ports that are reserved for a node during a whole test, in which it is killed and started again. They are below Linux's range
// for outgoing connections, so that no client's connection takes the port of a node that is down for a moment, and above those of
// the Rust tests (../../traffic/src/ports.rs).

import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import net from 'node:net';

const FIRST_PORT = 31_200;
const BLOCK_PORTS = 16;
const BLOCKS = 97;

/** `count` ports that are free for TCP and UDP, and `release`. Listening on the first port of a block reserves the block. */
export async function takePorts(count) {
  const start = process.pid;
  for (let offset = 0; offset < BLOCKS; offset += 1) {
    const first = FIRST_PORT + ((start + offset) % BLOCKS) * BLOCK_PORTS;
    const lock = await listen(first);
    if (!lock) continue;
    const ports = [];
    for (let port = first + 1; port < first + BLOCK_PORTS && ports.length < count; port += 1) {
      if (await isFree(port)) ports.push(port);
    }
    lock.unref(); // it does not keep the process from ending
    if (ports.length === count) return { ports, release: () => lock.close() };
    lock.close();
  }
  throw new Error(`no block of ${count} free ports between ${FIRST_PORT} and ${FIRST_PORT + BLOCKS * BLOCK_PORTS}`);
}

let unused = [];

/** The next port of a block that this process keeps until it ends: no other test takes it before a server listens. */
export async function freePort() {
  if (unused.length === 0) unused = (await takePorts(8)).ports;
  return unused.shift();
}

async function isFree(port) {
  const server = await listen(port);
  if (!server) return false;
  server.close();
  const socket = createSocket('udp4');
  const bound = once(socket, 'listening').then(() => true, () => false);
  socket.bind(port, '127.0.0.1');
  const free = await bound;
  socket.close();
  return free;
}

async function listen(port) {
  const server = net.createServer((socket) => socket.destroy()).listen(port, '127.0.0.1');
  return once(server, 'listening').then(() => server, () => undefined);
}
