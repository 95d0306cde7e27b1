// Measures how long a user needs from `connect()` until they have recovered, while their old connection hangs at another server.
//
//   node cluster-tests/measure/node/takeover.mjs [takeovers] [stored events]

import { Cluster } from '../../compat/lib/cluster.mjs';
import { Application, hang, returnTo, tell } from '../../../client/node/test/pods/application.mjs';
import { percentile, printHead, printRow } from '../../../client/node/test/pods/figures.mjs';

const [takeovers = 500, stored = 20_000] = process.argv.slice(2).map(Number);
const cluster = await Cluster.start();
const endings = [() => cluster.stop()];

async function measure(mode) {
  const application = new Application({ after: (end) => endings.unshift(end) });
  for (const { clientPort } of cluster.nodes) await application.add(mode, `127.0.0.1:${clientPort}`);
  const { servers } = application;
  const [user, times] = [await servers[0].connect('room'), []];
  for (let event = 0; event < stored; event += 1) servers[1].io.emit('other');
  await tell(servers[1], 'first', user);
  while (times.length < takeovers) {
    await hang(user);
    servers[0].io.to('room').emit('news', times.length);
    const startMs = performance.now();
    if (!(await returnTo(servers[(times.length + 1) % servers.length], user))) throw new Error('the user has not recovered');
    times.push(performance.now() - startMs);
  }
  return [percentile(times, 0.5), percentile(times, 0.99), Math.max(...times)].map(Math.round);
}

try {
  printHead(['mode', 'p50, ms', 'p99', 'maximum']);
  for (const mode of ['static', 'dynamic']) printRow([mode, ...(await measure(mode))]);
} finally {
  for (const end of endings) await end();
}
