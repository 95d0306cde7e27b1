// Measures `await socket.join()` for new rooms at a dynamic server with recovery, while other work takes half of its event loop.
//
//   node cluster-tests/measure/node/joins.mjs [joins a second] [seconds]

import { setTimeout as pause } from 'node:timers/promises';
import { Broker } from '../../compat/lib/broker.mjs';
import { percentile, printHead, printRow } from '../../../client/node/test/pods/figures.mjs';
import { LocalServer } from '../../../client/node/test/pods/local-server.mjs';

const [rate = 2_000, seconds = 15] = process.argv.slice(2).map(Number);
const USERS = 200;
const BUSY_MS = 5;

const broker = await Broker.start();
const server = await LocalServer.start(broker.url, { subscriptionMode: 'dynamic' }, {});
try {
  const users = await Promise.all(Array.from({ length: USERS }, () => server.connect()));
  const work = setInterval(() => {
    for (const end = performance.now() + BUSY_MS; performance.now() < end; );
  }, 2 * BUSY_MS);
  const [joins, startMs] = [[], performance.now()];
  for (let index = 0; index < rate * seconds; index += 1) {
    // The time runs from the moment at which the join was due.
    const dueMs = startMs + (index * 1_000) / rate;
    while (dueMs > performance.now()) await pause(1);
    const { socket } = users[index % USERS];
    socket.leave(`room-${index - USERS}`);
    joins.push(socket.join(`room-${index}`).then(() => performance.now() - dueMs));
  }
  const delays = await Promise.all(joins);
  clearInterval(work);
  printHead(['joins a second', 'ms, p50', 'p99', 'maximum']);
  printRow([rate, ...[0.5, 0.99, 1].map((share) => percentile(delays, share).toFixed(1))]);
} finally {
  await server.stop();
  await broker.stop();
}
