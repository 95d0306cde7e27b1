// Kills servers with users, and measures how soon the count of their room is right at each of three nodes.
//
//   node cluster-tests/measure/node/kills.mjs [processes to kill] [servers in each]

import { Cluster } from '../../compat/lib/cluster.mjs';
import { countUsers } from '../../../client/node/dist/adapter.js';
import { percentile, printHead, printRow } from '../../../client/node/test/pods/figures.mjs';
import { LocalServer } from '../../../client/node/test/pods/local-server.mjs';
import { Pod } from '../../../client/node/test/pods/pod.mjs';
import { until } from '../../../client/node/test/pods/until.mjs';
import { User } from '../../../client/node/test/pods/user.mjs';

const [kills = 100, servers = 1] = process.argv.slice(2).map(Number);
const cluster = await Cluster.start();
const addresses = cluster.nodes.map(({ clientPort }) => `127.0.0.1:${clientPort}`);
const options = { counts: true };
const readers = await Promise.all(addresses.map((address) => LocalServer.start(address, options)));
const allCount = (users) => until(`all count ${users}`, async () => (await Promise.all(readers.map(({ io }) => countUsers(io, 'lobby')))).every((count) => count === users));
try {
  for (const reader of readers) await reader.connect('lobby');
  const [rightMs, countMs] = [[], []];
  for (let kill = 0; kill < kills; kill += 1) {
    const pod = await Pod.start({ address: addresses[kill % addresses.length], options, servers, recovery: false });
    const users = Array.from({ length: servers + (kill % 7) }, (_, index) => new User(() => pod.urls[index % servers], ['lobby'], { reconnection: false }));
    await allCount(readers.length + users.length);
    const killedMs = performance.now();
    await pod.stop();
    await allCount(readers.length);
    rightMs.push(performance.now() - killedMs);
    for (const { io } of readers) {
      const askedMs = performance.now();
      await countUsers(io, 'lobby');
      countMs.push(performance.now() - askedMs);
    }
  }
  printHead(['servers killed', 'ms until right, maximum', 'ms for a count, p50', 'p99']);
  printRow([kills * servers, ...[Math.max(...rightMs), percentile(countMs, 0.5), percentile(countMs, 0.99)].map((ms) => ms.toFixed(1))]);
} finally {
  await Promise.all(readers.map((reader) => reader.stop()));
  await cluster.stop();
}
