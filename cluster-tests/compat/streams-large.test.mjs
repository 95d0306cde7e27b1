// The Streams adapter with large events and default settings: through a sidecar at three nodes, and at a plain Redis.

import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { Broker, brokerName } from './lib/broker.mjs';
import { clientById } from './lib/clients.mjs';
import { Cluster } from './lib/cluster.mjs';
import { Sidecar } from './lib/sidecar.mjs';
import { TwoServers } from './lib/two-servers.mjs';
import { eventually } from './lib/wait.mjs';

const PATIENCE = { timeoutMs: 60_000 };

/** Each returns what to stop afterwards. The first of that has the port. */
const BROKERS = {
  async carillon() {
    const cluster = await Cluster.start();
    return [await Sidecar.start(cluster.nodes.map((node) => node.clientPort)), cluster];
  },
  redis: async () => [await Broker.start([], 'redis')],
};

for (const name of new Set([brokerName, 'redis'])) {
  describe(name, () => {
    let processes = [];
    let stage;
    before(async () => {
      processes = await BROKERS[name]();
      stage = await TwoServers.start({ portOf: () => processes[0].port, command: (...words) => processes.at(-1).command(...words) }, clientById('ioredis5'), 'streams');
    });
    after(async () => {
      await stage?.stop();
      for (const running of processes) await running.stop();
    });

    test('a server that stalls during 100 events of 500 KB gets all', async () => {
      const { A, B, b1 } = stage;
      const numbers = Array.from({ length: 100 }, (_, number) => number);
      B.pause();
      for (const number of numbers) await A.ask('emitBytes', { to: b1.id, event: 'image', number, bytes: 500_000 });
      process.kill(B.pid, 'SIGCONT');
      await eventually('the last one arrives', () => b1.numbers('image').at(-1) === 99, PATIENCE);
      assert.deepEqual(b1.numbers('image'), numbers);
    });

    test('an event of 13 MB arrives', async () => {
      await stage.A.ask('emitBytes', { to: stage.b1.id, event: 'file', number: 0, bytes: 13_000_000 });
      await eventually('it arrives', () => stage.b1.has('file'), PATIENCE);
      assert.equal((await stage.b1.got('file'))[1].length, 13_000_000);
      stage.assertUnharmed();
    });
  });
}
