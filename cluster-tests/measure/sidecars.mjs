// The processor time of three nodes with their sidecars, beside a Redis primary with two replicas, and beside the nodes alone. Needs an idle machine.
//
//   node cluster-tests/measure/sidecars.mjs [--rounds 3] [--seconds 3] [--only REGEX] [--before BINARY]
//
// `--before` also measures another build. CARILLON_BIN names another binary than target/release/carillon.

import { setTimeout as pause } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { bench, median, processorTime, publishOnce, servers, tool } from './benchmark.mjs';
import { Cluster } from '../compat/lib/cluster.mjs';
import { takePorts } from '../compat/lib/ports.mjs';
import { RespConnection } from '../compat/lib/resp.mjs';
import { Sidecar } from '../compat/lib/sidecar.mjs';
import { eventually } from '../compat/lib/wait.mjs';

const { values: settings } = parseArgs({
  options: {
    rounds: { type: 'string', default: '3' },
    seconds: { type: 'string', default: '3' },
    only: { type: 'string', default: '' },
    before: { type: 'string' },
  },
});
const CONNECTING_CLIENTS = 16;

async function startRedis() {
  const { ports, release } = await takePorts(3);
  const server = (folder, port) => [tool('redis', 'redis-server'), '--port', port, '--bind', '127.0.0.1', '--dir', folder, '--save', '',
    '--repl-diskless-sync-delay', 0, ...(port === ports[0] ? [] : ['--replicaof', '127.0.0.1', ports[0]])];
  const { pids, stop } = await servers(ports, (folder) => ports.map((port) => server(folder, port)));
  const primary = await RespConnection.open(ports[0]);
  await eventually('both replicas follow', async () => String(await primary.command('INFO', 'replication')).match(/state=online/g)?.length === 2);
  primary.close();
  return { name: 'Redis', ports: [ports[0]], pids, stop: async () => (await stop(), release()) };
}

async function startCarillon(name, { binary, hasSidecars = true } = {}) {
  const cluster = await Cluster.start({ binary });
  const to = cluster.nodes.map(({ clientPort }) => clientPort);
  const start = (port) => Sidecar.start(to, ['--for-host', `host${port}`], binary);
  const sidecars = hasSidecars ? await Promise.all(to.map(start)) : [];
  const stop = () => Promise.all([cluster, ...sidecars].map((part) => part.stop()));
  // The first checks of a sidecar are over by then.
  await pause(1_000);
  return { name, ports: hasSidecars ? sidecars.map(({ port }) => port) : to, pids: [...cluster.nodes, ...sidecars].map(({ pid }) => pid), stop };
}

/** Returns the microseconds for each delivery. */
const events = (subscribers, pace, size = 200) => async ({ ports, pids }) => {
  const load = ['--publishers', 3, '--subscribers', subscribers, '--patterns', '--size', size, ...pace];
  return (await bench(ports, ['--pids', pids.join(), '--seconds', settings.seconds, ...load])).median.cpu_us_per_delivered;
};

/** Returns the microseconds for each connection. */
async function connections({ ports, pids }) {
  const [busy, end] = [processorTime(pids), performance.now() + settings.seconds * 1_000];
  let count = 0;
  const client = async (_, index) => {
    for (; performance.now() < end; count += 1) await publishOnce(ports[index % ports.length]);
  };
  await Promise.all(Array.from({ length: CONNECTING_CLIENTS }, client));
  return busy() / count;
}

const rows = [
  ...[100, 1_000, 5_000, 20_000].map((rate) => [`9 servers, ${rate} a second`, events(9, ['--rate', rate])]),
  ['9 servers, 16 in flight', events(9, ['--pipeline', 16])],
  ...[100, 1_000, 5_000].map((rate) => [`99 servers, ${rate} a second`, events(99, ['--rate', rate])]),
  ['99 servers, 16 in flight', events(99, ['--pipeline', 16])],
  ['3 servers, 1000 a second', events(3, ['--rate', 1_000])],
  ['3 servers, 300 a second, 64 KiB', events(3, ['--rate', 300], '64KiB')],
  ['connect, PUBLISH and close', connections],
].filter(([title]) => new RegExp(settings.only).test(title));

const starts = [startRedis, () => startCarillon('sidecars'), () => startCarillon('direct', { hasSidecars: false })];
if (settings.before) starts.push(() => startCarillon('before', { binary: settings.before }));
const rounds = rows.map(() => []);
for (let round = 0; round < settings.rounds; round += 1) {
  const brokers = [];
  try {
    for (const start of starts) brokers.push(await start());
    for (const [index, [, measure]] of rows.entries()) {
      const times = {};
      for (const broker of round % 2 === 0 ? brokers : brokers.toReversed()) times[broker.name] = await measure(broker);
      const ratios = Object.entries(times).map(([name, time]) => [name, time / times.Redis]);
      rounds[index].push({ ...Object.fromEntries(ratios), Redis: times.Redis });
    }
  } finally {
    await Promise.all(brokers.map((broker) => broker.stop()));
  }
}

const columns = { Redis: 'Redis, µs', sidecars: 'sidecars, × Redis', direct: 'direct, × Redis', ...(settings.before && { before: 'before, × Redis' }) };
const printRow = (...cells) => console.log(`| ${cells.join(' | ')} |`);
printRow('load', ...Object.values(columns));
printRow('---', ...Object.keys(columns).map(() => '---'));
for (const [index, [title]] of rows.entries()) printRow(title, ...Object.keys(columns).map((figure) => median(rounds[index], figure).toPrecision(3)));
