// Measures commands about keys with redis-benchmark on one connection: at the leader and at a follower of three nodes, and at one Redis
// that syncs each change. A lone change at a follower of etcd follows. Takes about three minutes: `node keys-times.mjs [OTHER_BINARY]`.
//
// The other binary, such as the last release, gets a cluster of its own in the same rounds.

import { execFile } from 'node:child_process';
import { createRequire } from 'node:module';
import { promisify } from 'node:util';
import { etcdCluster, median, processorTime, servers, syncingRedis, tool, wakeUps } from './benchmark.mjs';
import { Cluster } from '../compat/lib/cluster.mjs';
import { takePorts } from '../compat/lib/ports.mjs';

const { Etcd3 } = createRequire(new URL('../compat/', import.meta.url))('etcd3');

const ROUNDS = 3;
const SECONDS = 1.5;
const XADD = ['XADD', 's', 'MAXLEN', '~', 10_000, '*', 'data', 'x'.repeat(300)];
const LOADS = [
  { name: 'INCR', inFlight: 1, command: ['INCR', 'n'] },
  { name: 'XADD of 300 bytes', inFlight: 1, command: XADD },
  { name: 'XADD of 300 bytes', inFlight: 64, command: XADD },
  { name: 'INCR', inFlight: 64, command: ['INCR', 'n'] },
  { name: 'EVAL of one INCR', inFlight: 64, command: ['EVAL', "return redis.call('incr', KEYS[1])", 1, 'n'] },
  { name: 'GET', inFlight: 1, command: ['GET', 'n'] },
];
const benchmark = tool('redis', 'redis-benchmark');

async function measure({ port, pids }, { inFlight, command }, count) {
  const [busy, woken] = [processorTime(pids), wakeUps(pids)];
  const { stdout } = await promisify(execFile)(benchmark, ['-p', port, '-c', 1, '-P', inFlight, '-n', count, '--csv', ...command].map(String));
  const [rate, , , p50] = stdout.trim().split('","').slice(-7).map(Number);
  return { rate, p50, cost: busy() / count, woken: woken() / count };
}

/** The leader and a follower of a cluster. */
async function targetsOf(cluster, of) {
  const [leader, pids] = [await cluster.leader(), cluster.nodes.map(({ pid }) => pid)];
  return [
    { name: `at the leader${of}`, port: leader.clientPort, pids },
    { name: `at a follower${of}`, port: cluster.nodes.find((node) => node !== leader).clientPort, pids },
  ];
}

async function loneChangeOfEtcd() {
  const count = 3_000;
  const { urls, pids, stop } = await etcdCluster();
  const clients = urls.map((hosts) => new Etcd3({ hosts }));
  await clients[0].put('n').value('0');
  const statuses = await Promise.all(clients.map((client) => client.maintenance.status()));
  const follower = clients[statuses.findIndex(({ header, leader }) => header.member_id !== leader)];
  const [busy, woken] = [processorTime(pids), wakeUps(pids)];
  for (let value = 1; value <= count; value += 1) await follower.put('n').value(value);
  const result = `${Math.round(busy() / count)} µs; ${Math.round(woken() / count)} wake-ups`;
  for (const client of clients) client.close();
  await stop();
  return result;
}

const cluster = await Cluster.start();
const other = process.argv[2] && (await Cluster.start({ binary: process.argv[2] }));
const { ports, release } = await takePorts(1);
const redis = await servers(ports, (folder) => [[tool('redis', 'redis-server'), ...syncingRedis(folder, ports[0])]]);
const targets = [
  ...(await targetsOf(cluster, '')),
  ...(other ? await targetsOf(other, ' of the other binary') : []),
  { name: 'Redis', port: ports[0], pids: redis.pids },
];

console.log(`| median of ${ROUNDS} rounds | in flight | ${targets.map(({ name }) => name).join(' | ')} |\n|---|---|---|---|---|`);
for (const load of LOADS) {
  const results = targets.map(() => []);
  for (let round = 0; round < ROUNDS; round += 1) {
    for (const [index, target] of targets.entries()) {
      const { rate } = await measure(target, load, 1_280);
      results[index].push(await measure(target, load, Math.ceil(rate * SECONDS)));
    }
  }
  const cells = results.map((rounds) => {
    const [rate, p50, cost, woken] = ['rate', 'p50', 'cost', 'woken'].map((figure) => median(rounds, figure));
    if (load.inFlight > 1) return `${Math.round(rate).toLocaleString('en')}/s; ${cost.toFixed(1)} µs`;
    return `${p50.toFixed(2)} ms; ${Math.round(cost)} µs; ${Math.round(woken)} wake-ups`;
  });
  console.log(`| ${load.name} | ${load.inFlight} | ${cells.join(' | ')} |`);
}
await Promise.all([cluster.stop(), other?.stop(), redis.stop()]);
release();
console.log(`\netcd, a PUT at a follower: ${await loneChangeOfEtcd()}`);
