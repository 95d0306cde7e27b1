// Measures the processor time of each client for messages of 64 bytes: `node cluster-tests/measure/node/cost.mjs`.

import { fork } from 'node:child_process';
import { createRequire } from 'node:module';
import { once } from 'node:events';
import net from 'node:net';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { fileURLToPath } from 'node:url';
import { Broker } from '../../compat/lib/broker.mjs';
import { Connector } from '../../../client/node/dist/connector.js';
import { Broker as BrokerInside, connect } from '../../../client/node/dist/index.js';

// The packages that the tests have installed.
const require = createRequire(new URL('../../../client/node/', import.meta.url));
const { Redis } = require('ioredis');
const { createClient } = require('redis');

const FILE = fileURLToPath(import.meta.url);
const MESSAGES = 200_000;
const PAYLOAD = 'x'.repeat(64);
/** Number of publishes in flight. */
const IN_FLIGHT = 500;

/** Runs in a separate process, and publishes as fast as the broker accepts. */
async function flood(port) {
  const command = `*3\r\n$7\r\nPUBLISH\r\n$4\r\nnews\r\n$64\r\n${PAYLOAD}\r\n`;
  const socket = net.connect(port, '127.0.0.1').resume();
  for (let count = 0; count < MESSAGES; count += 200) if (!socket.write(command.repeat(200))) await once(socket, 'drain');
}

/** Microseconds of processor time for each message. */
async function measure(work) {
  const start = process.cpuUsage();
  await work();
  const { user, system } = process.cpuUsage(start);
  return ((user + system) / MESSAGES).toFixed(1);
}

const clients = {
  'this client': (port) => connect(`127.0.0.1:${port}`).on('error', () => {}).sub,
  ioredis: (port) => new Redis({ host: '127.0.0.1', port }),
  'ioredis with the Connector': (port) => new Redis({ host: '127.0.0.1', port, Connector }),
  'node-redis': (port) => createClient({ socket: { host: '127.0.0.1', port } }),
};
const INSIDE = 'this client, with the broker in the process';

/** Runs in a separate process, to measure its memory. */
async function measureClient(name, port) {
  const broker = name === INSIDE ? await BrokerInside.start({ clientAddr: '127.0.0.1:0', logLevel: 'error' }) : undefined;
  const client = broker ? broker.client().sub : clients[name](port);
  if (name === 'node-redis') await client.connect();
  const delay = monitorEventLoopDelay({ resolution: 1 });
  delay.enable();
  const publish = await measure(async () => {
    for (let count = 0; count < MESSAGES; count += IN_FLIGHT) {
      await Promise.all(Array.from({ length: IN_FLIGHT }, () => client.publish('elsewhere', PAYLOAD)));
    }
  });
  let count = 0;
  let finish;
  const all = new Promise((resolve) => (finish = resolve));
  const listener = () => ++count === MESSAGES && finish();
  await client.subscribe('news', ...(name === 'node-redis' ? [listener, true] : []));
  client.on('messageBuffer', listener);
  const receive = await measure(() => {
    fork(FILE, ['flood', String(broker ? broker.clientAddr.split(':')[1] : port)]);
    return all;
  });
  const megabytes = Math.round(process.memoryUsage().rss / 2 ** 20);
  console.log(`| ${name} | ${publish} µs | ${receive} µs | ${(delay.percentile(99) / 1e6).toFixed(1)} ms | ${megabytes} MiB |`);
}

const [what, port, name] = process.argv.slice(2);
if (what === 'flood') {
  await flood(Number(port));
} else if (what === 'client') {
  await measureClient(name, Number(port));
  process.exit();
} else {
  const broker = await Broker.start();
  console.log('| | publish | receive | event loop delay, p99 | memory |\n|---|---|---|---|---|');
  for (let round = 0; round < 3; round += 1) {
    for (const client of [...Object.keys(clients), INSIDE]) await once(fork(FILE, ['client', String(broker.port), client]), 'exit');
  }
  await broker.stop();
  process.exit();
}
