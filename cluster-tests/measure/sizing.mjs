// Measures what three nodes need at each rate of messages, with and without --flush-interval-ms. Takes two minutes: `node sizing.mjs`.

import { bench, median } from './benchmark.mjs';
import { Cluster } from '../compat/lib/cluster.mjs';

const ROUNDS = 3;
const LOADS = ['--rate=1000', '--rate=5000', '--rate=20000', '--rate=100000', '--pipeline=1024'];
const SETTINGS = [[], ['--flush-interval-ms=5']];

async function measure({ nodes }, load) {
  const { rounds } = await bench(nodes.map(({ clientPort }) => clientPort), ['--publishers=3', '--seconds=2', load]);
  const [{ delivered_per_s: rate, cpu_us_per_delivered: cost, latency, machine }] = rounds;
  return { rate, cores: (rate * cost) / 1e6, p50: latency.p50_us / 1e3, mib: machine.server_rss_bytes_max / 2 ** 20 };
}

const clusters = await Promise.all(SETTINGS.map((flags) => Cluster.start({ flags: () => flags })));
console.log(`| median of ${ROUNDS} rounds | ${SETTINGS.map((flags) => flags.join(' ') || 'default').join(' | ')} |\n|---|---|---|`);
for (const load of LOADS) {
  const results = clusters.map(() => []);
  for (let round = 0; round < ROUNDS; round += 1) {
    for (const [index, cluster] of clusters.entries()) results[index].push(await measure(cluster, load));
  }
  const cells = results.map((rounds) => {
    const [rate, cores, p50, mib] = ['rate', 'cores', 'p50', 'mib'].map((figure) => median(rounds, figure));
    return `${Math.round(rate).toLocaleString('en')} deliveries/s; ${cores.toFixed(2)} cores; p50 ${p50.toFixed(2)} ms; ${Math.round(mib)} MiB`;
  });
  console.log(`| ${load} | ${cells.join(' | ')} |`);
}
await Promise.all(clusters.map((cluster) => cluster.stop()));
