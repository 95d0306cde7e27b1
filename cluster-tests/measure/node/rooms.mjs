// Measures how long a new room is deaf while rooms come and go.
//
//   node cluster-tests/measure/node/rooms.mjs [seconds for each round]
//
// Each change leaves one room and enters another. Another thread publishes to the new room until the broker counts a receiver.

import { once } from 'node:events';
import { setImmediate as turn, setTimeout as pause } from 'node:timers/promises';
import { Worker, isMainThread, parentPort, workerData } from 'node:worker_threads';
import { Broker } from '../../compat/lib/broker.mjs';
import { RespConnection } from '../../compat/lib/resp.mjs';
import { open } from '../../../client/node/test/judge/clients.mjs';

const CLIENTS = ['carillon', 'connector', 'ioredis'];
const LOADS = [{ rate: 100, busyMs: 20 }, { rate: 1_000, busyMs: 0 }];
const ROUNDS = 3;
/** A room lasts this long. One that never worked counts with this time. */
const ROOM_MS = 2_000;

const nowMs = () => Number(process.hrtime.bigint()) / 1e6;

async function probe() {
  const broker = await RespConnection.open(workerData);
  parentPort.on('message', async ({ room, sinceMs }) => {
    const passedMs = () => nowMs() - sinceMs;
    while ((await broker.command('SPUBLISH', room, 'x')) === 0 && passedMs() < ROOM_MS) await (passedMs() < 2 ? turn() : pause(passedMs() / 10));
    parentPort.postMessage(passedMs());
  });
  parentPort.postMessage('ready');
}

let rooms = 0;

async function round(kind, { rate, busyMs }, port, prober) {
  const { pub, sub } = await open(kind, `127.0.0.1:${port}`);
  const entered = Array.from({ length: (rate * ROOM_MS) / 1_000 }, () => `room${(rooms += 1)}`);
  await sub.ssubscribe(...entered);
  const [delays, changes] = [[], []];
  const note = (ms) => delays.push(ms);
  prober.on('message', note);
  const [count, startMs] = [rate * Number(process.argv[2] ?? 3), nowMs()];
  while (changes.length < count) {
    for (const until = nowMs() + busyMs; nowMs() < until; );
    while (changes.length < Math.min(count, ((nowMs() - startMs) * rate) / 1_000)) {
      const [room, sinceMs] = [`room${(rooms += 1)}`, nowMs()];
      entered.push(room);
      changes.push([sub.sunsubscribe(entered.shift()), sub.ssubscribe(room)]);
      prober.postMessage({ room, sinceMs });
    }
    await (busyMs > 0 ? turn() : pause(1));
  }
  await Promise.all(changes.flat());
  while (delays.length < count) await once(prober, 'message');
  prober.off('message', note);
  for (const client of [pub, sub]) client.disconnect();
  return delays;
}

async function measure() {
  const broker = await Broker.start();
  const prober = new Worker(new URL(import.meta.url), { workerData: broker.port });
  await once(prober, 'message');
  console.log('| changes a second | event loop busy for | client | p50 | p99 | maximum |\n|---|---|---|---|---|---|');
  for (const load of LOADS) {
    const results = new Map(CLIENTS.map((kind) => [kind, []]));
    for (let index = 0; index < ROUNDS; index += 1) {
      for (const [kind, rounds] of results) rounds.push(await round(kind, load, broker.port, prober));
    }
    for (const [kind, rounds] of results) {
      const delays = rounds.flat().sort((a, b) => a - b);
      const figures = [0.5, 0.99, 1].map((share) => `${delays[Math.ceil(share * delays.length) - 1].toFixed(1)} ms`);
      console.log(`| ${[load.rate, `${load.busyMs} ms`, kind, ...figures].join(' | ')} |`);
    }
  }
  await prober.terminate();
  await broker.stop();
}

await (isMainThread ? measure() : probe());
