// Clients that are configured for Redis Sentinel or Redis Cluster, with a cluster of three nodes behind one address. Their options
// are unchanged. All of them are on the same node, which is killed, then on one that is drained, and then all nodes are restarted
// one after the other.

import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { brokerName } from './lib/broker.mjs';
import { discoveringClients } from './lib/clients.mjs';
import { Cluster } from './lib/cluster.mjs';
import { Plain } from './lib/plain.mjs';
import { Service } from './lib/service.mjs';
import { ThreeServers } from './lib/three-servers.mjs';

/** Every client reconnects within a few seconds; a busy machine may need longer. */
const PATIENCE = { timeoutMs: 15_000 };

/** The adapters do not support node-redis with Sentinel. A Redis Cluster has a second adapter. */
const stages = discoveringClients
  .filter(({ package: name, finds }) => name === 'ioredis' || finds === 'cluster')
  .flatMap((client) => {
    const isNew = client.finds === 'cluster' && ['ioredis6-cluster', 'redis6-cluster'].includes(client.id);
    return ['classic', ...(isNew ? ['sharded static'] : [])].map((mode) => ({ client, mode, name: `${client.id}, ${mode}` }));
  });

describe('Sentinel and Cluster clients', { skip: brokerName === 'redis' && 'redis-server has no such cluster' }, () => {
  /** In order of preference: all clients are on the same node. */
  const nodes = [];
  const sentinelPorts = new Map();
  const plains = new Map();
  let cluster;
  let service;
  let sentinels;
  const portFor = ({ finds }) => (finds === 'sentinel' ? sentinels : service).port;

  before(async () => {
    service = await Service.start(nodes);
    sentinels = await Service.start(nodes, { portOf: ({ name }) => sentinelPorts.get(name) });
    const flags = ({ name, takePort }) => {
      sentinelPorts.set(name, takePort());
      const sentinel = ['--sentinel-addr', `127.0.0.1:${sentinelPorts.get(name)}`];
      return [...sentinel, '--cluster-facade', '--announce-client-addr', `127.0.0.1:${service.port}`];
    };
    cluster = await Cluster.start({ flags, morePorts: 3 });
    nodes.push(...cluster.nodes);
  });
  after(async () => {
    for (const plain of plains.values()) plain.stop();
    await Promise.all(stages.map(({ stage }) => stage?.stop()));
    service?.stop();
    sentinels?.stop();
    await cluster?.stop();
  });

  for (const combination of stages) {
    test(`${combination.name}: every feature`, async () => {
      const { client, mode } = combination;
      const broker = { command: (...words) => cluster.command(...words), portOf: () => portFor(client) };
      combination.stage = await ThreeServers.start(broker, client, mode);
      await combination.stage.everythingWorks();
    });
  }
  for (const client of discoveringClients) {
    test(`${client.id}: a message arrives`, async () => {
      plains.set(client, await Plain.start(client, portFor(client), `plain-${client.id}`));
    });
  }

  for (const module of ['redis5', 'redis6']) {
    test(`${module}: a client that asks for a replica reads from it`, { timeout: PATIENCE.timeoutMs }, async (context) => {
      const { createSentinel } = await import(module);
      const client = createSentinel({ name: 'mymaster', sentinelRootNodes: [{ host: '127.0.0.1', port: sentinels.port }], replicaPoolSize: 1 });
      context.after(() => client.destroy());
      await client.connect();
      await client.set(module, 'value');
      assert.equal(await client.get(module), 'value');
    });
  }
  for (const module of ['ioredis', 'ioredis6']) {
    test(`${module}: a client that asks for a replica connects without the ready check`, { timeout: PATIENCE.timeoutMs }, async (context) => {
      const { default: Redis } = await import(module);
      const client = new Redis({ name: 'mymaster', sentinels: [{ host: '127.0.0.1', port: sentinels.port }], role: 'slave', enableReadyCheck: false });
      context.after(() => client.disconnect());
      assert.equal(await client.get('none'), null);
    });
  }

  outage('the node of all clients is killed', async () => {
    const [node] = nodes;
    await node.kill();
    return () => restart(node);
  });
  outage('the node of all clients is drained', async () => {
    const [node] = nodes;
    await node.terminate();
    return () => restart(node);
  });
  outage('all nodes are restarted, one after the other', async () => {
    for (const node of [...nodes]) {
      await node.terminate();
      await restart(node);
    }
  });

  /** Starts a node again. New connections prefer the others, so that clients stay together. */
  async function restart(node) {
    nodes.push(...nodes.splice(nodes.indexOf(node), 1));
    node.start();
    await cluster.complete();
  }

  /** `happen` may return what follows after all clients have recovered. */
  function outage(title, happen) {
    describe(title, () => {
      const pauses = [];
      let begun;
      let happened;
      let end;
      before(async () => {
        begun = performance.now();
        end = await happen();
        happened = performance.now();
      });
      after(async () => {
        console.log(`${title}; longest time without a message:\n  ${pauses.join('\n  ')}`);
        await end?.();
      });
      for (const client of discoveringClients) {
        test(`${client.id} hears messages again`, async () => {
          const plain = plains.get(client);
          await plain.heardSince(happened, PATIENCE);
          pauses.push(`${client.id}: ${plain.deafSince(begun)} ms`);
        });
      }
      for (const combination of stages) {
        test(`${combination.name}: every feature`, async () => {
          const { stage } = combination;
          await stage.allServersCounted(PATIENCE);
          await stage.everythingWorks();
          stage.assertSocketsStayed();
          stage.assertUnharmed();
        });
      }
    });
  }
});
