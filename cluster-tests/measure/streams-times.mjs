// Measures entries of a stream from a client of one node to a client of another: with Carillon, NATS JetStream, etcd, and Redis with a
// replica. Takes about four minutes and needs nats-server: `node streams-times.mjs`.
//
// Carillon and etcd reply when a majority has written the entry to its data folders. JetStream replies when a majority has the entry,
// before a sync, and Redis before the replica has it.

import { once } from 'node:events';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { etcdCluster, median, processorTime, servers, tool } from './benchmark.mjs';
import { Cluster } from '../compat/lib/cluster.mjs';
import { takePorts } from '../compat/lib/ports.mjs';
import { eventually } from '../compat/lib/wait.mjs';

// The packages that the tests have installed.
const require = createRequire(new URL('../compat/', import.meta.url));
const { jetstream, jetstreamManager } = require('@nats-io/jetstream');
const { connect } = require('@nats-io/transport-node');
const { Etcd3 } = require('etcd3');
const { Redis } = require('ioredis6');

const ROUNDS = 3;
const SINGLE_ENTRIES = 1_000;
const ENTRIES = 20_000;
const IN_FLIGHT = 64;
const KEPT = 10_000;
const PAYLOAD = 'x'.repeat(300);

/** Two connections of ioredis: one adds entries, the other reads them. */
async function redisClients(writerPort, readerPort, onEntry) {
  const [writer, reader] = [writerPort, readerPort].map((port) => new Redis({ port }).on('error', () => {}));
  await Promise.all([writer, reader].map((client) => once(client, 'ready')));
  let position = '0-0';
  const read = async () => {
    for (;;) {
      const found = await reader.xread('COUNT', 1_000, 'BLOCK', 1_000, 'STREAMS', 's', position);
      for (const [id] of found?.[0][1] ?? []) {
        position = id;
        onEntry();
      }
    }
  };
  read().catch(() => {}); // until the connection is closed
  return { add: () => writer.xadd('s', 'MAXLEN', '~', KEPT, '*', 'data', PAYLOAD), close: () => [writer, reader].forEach((client) => client.disconnect()) };
}

const carillon = (options) => async (onEntry) => {
  const cluster = await Cluster.start(options);
  const [writer, reader] = cluster.nodes;
  const clients = await redisClients(writer.clientPort, reader.clientPort, onEntry);
  return { ...clients, pids: cluster.nodes.map(({ pid }) => pid), stop: () => cluster.stop() };
};

async function redis(onEntry) {
  const { ports: [first, second], release } = await takePorts(2);
  const own = (folder, port) => [tool('redis', 'redis-server'), '--port', port, '--bind', '127.0.0.1', '--save', '', '--appendonly', 'no', '--dir', folder];
  const { pids, stop } = await servers([first, second], (folder) => [own(folder, first), [...own(folder, second), '--replicaof', '127.0.0.1', first]]);
  const clients = await redisClients(first, second, onEntry);
  const replica = new Redis({ port: second });
  await eventually('the replica follows', async () => /master_link_status:up/.test(await replica.info('replication')), { timeoutMs: 20_000 });
  replica.disconnect();
  return { ...clients, pids, stop: async () => (await stop(), release()) };
}

const nats = (storage) => async (onEntry) => {
  const { ports, release } = await takePorts(6);
  const routes = ports.slice(3).map((port) => `nats://127.0.0.1:${port}`).join();
  const server = (folder, index) => ['nats-server', '--addr', '127.0.0.1', '--port', ports[index], '--name', `n${index}`, '--js', '--sd', join(folder, `${index}`),
    '--cluster_name', 'c', '--cluster', `nats://127.0.0.1:${ports[3 + index]}`, '--routes', routes];
  const { pids, stop } = await servers(ports.slice(0, 3), (folder) => [0, 1, 2].map((index) => server(folder, index)));
  const [writer, reader] = [await connect({ port: ports[0] }), await connect({ port: ports[1] })];
  const stream = { name: 's', subjects: ['s'], num_replicas: 3, storage, max_msgs: KEPT };
  await eventually('the stream has a leader', async () => {
    const manager = await jetstreamManager(writer).catch(() => undefined);
    return manager?.streams.add(stream).catch(() => undefined);
  }, { timeoutMs: 30_000 });
  const consumer = await jetstream(reader).consumers.get('s');
  await consumer.consume({ max_messages: 1_000, callback: onEntry });
  const js = jetstream(writer);
  return { add: () => js.publish('s', PAYLOAD), close: () => Promise.all([writer.close(), reader.close()]), pids, stop: async () => (await stop(), release()) };
};

/** An entry is a new value of one key, which the reader watches. */
async function etcd(onEntry) {
  const { urls, pids, stop } = await etcdCluster();
  const [writer, reader] = [0, 1].map((index) => new Etcd3({ hosts: urls[index] }));
  const watcher = await reader.watch().key('s').create();
  watcher.on('put', onEntry);
  const close = async () => {
    await watcher.cancel();
    for (const client of [writer, reader]) client.close();
  };
  return { add: () => writer.put('s').value(PAYLOAD).exec(), close, pids, stop };
}

async function measure(start) {
  let received = 0;
  let arrived = () => {};
  const system = await start(() => {
    received += 1;
    arrived();
  });
  const add = async (count) => {
    const wanted = received + count;
    const all = new Promise((resolve) => (arrived = () => received >= wanted && resolve()));
    let left = count;
    const one = async () => {
      while (left-- > 0) await system.add();
    };
    await Promise.all([all, ...Array.from({ length: Math.min(count, IN_FLIGHT) }, one)]);
  };
  await add(1_000);
  const times = [];
  for (let entry = 0; entry < SINGLE_ENTRIES; entry += 1) {
    const sent = performance.now();
    const wanted = received + 1;
    const seen = new Promise((resolve) => (arrived = () => received >= wanted && resolve(performance.now())));
    await system.add();
    times.push((await seen) - sent);
  }
  times.sort((one, other) => one - other);
  const [begun, busy] = [performance.now(), processorTime(system.pids)];
  await add(ENTRIES);
  const seconds = (performance.now() - begun) / 1_000;
  const result = { p50: times[SINGLE_ENTRIES / 2], p99: times[(SINGLE_ENTRIES * 99) / 100], rate: ENTRIES / seconds, cost: busy() / ENTRIES };
  await system.close();
  await system.stop();
  return result;
}

const inMemory = { parent: '/dev/shm', flags: () => ['--ephemeral'] };
const systems = { Carillon: carillon(), 'Carillon, in memory': carillon(inMemory), 'JetStream, file': nats('file'), 'JetStream, memory': nats('memory'), etcd, 'Redis with a replica': redis };
const results = Object.fromEntries(Object.keys(systems).map((name) => [name, []]));
for (let round = 0; round < ROUNDS; round += 1) {
  for (const [name, start] of Object.entries(systems)) results[name].push(await measure(start));
}
console.log(`| ${PAYLOAD.length} bytes, median of ${ROUNDS} rounds | to a reader at another node, p50 / p99 | entries a second, ${IN_FLIGHT} in flight | processor time for an entry, all nodes |\n|---|---|---|---|`);
for (const [name, rounds] of Object.entries(results)) {
  console.log(`| ${name} | ${median(rounds, 'p50').toFixed(2)} / ${median(rounds, 'p99').toFixed(1)} ms | ${Math.round(median(rounds, 'rate')).toLocaleString('en')} | ${Math.round(median(rounds, 'cost'))} µs |`);
}
process.exit();
