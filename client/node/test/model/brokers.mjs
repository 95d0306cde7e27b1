// The brokers that programs share. Each has `addresses` and `stop`.

import { Broker } from '../../../../cluster-tests/compat/lib/broker.mjs';
import { Cluster } from '../../../../cluster-tests/compat/lib/cluster.mjs';
import { LoneRedis } from '../../../../cluster-tests/compat/lib/node.mjs';

export const BROKERS = { node, cluster, redis };

async function node() {
  const broker = await Broker.start();
  return { name: 'node', addresses: [broker.url], stop: () => broker.stop() };
}

async function cluster() {
  const three = await Cluster.start();
  let restarting;
  async function restart(victim) {
    await victim.kill();
    victim.start();
    await three.outlastLeases();
    await three.complete();
    restarting = undefined;
  }
  return {
    name: 'cluster',
    addresses: three.nodes.map(({ clientPort }) => `127.0.0.1:${clientPort}`),
    /** One node at a time. The programs continue meanwhile. */
    killNode: (index) => void (restarting ??= restart(three.nodes[index % three.nodes.length])),
    stop: () => Promise.resolve(restarting).finally(() => three.stop()),
  };
}

async function redis() {
  const server = await LoneRedis.start();
  return { name: 'redis', addresses: [`127.0.0.1:${server.clientPort}`], stop: () => server.stop() };
}
