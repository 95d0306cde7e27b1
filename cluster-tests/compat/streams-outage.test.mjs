// The Streams adapter on three nodes that are killed in turn. A client is disconnected meanwhile, and recovers its state at another
// server. Each client must get every event of every server.
//
// No server emits at the moment when the client leaves or returns: the adapter then loses events with any broker. docs/CONNECTING.md says why.

import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { brokerName } from './lib/broker.mjs';
import { clientById } from './lib/clients.mjs';
import { Cluster } from './lib/cluster.mjs';
import { leave, recover } from './lib/recovery.mjs';
import { Service } from './lib/service.mjs';
import { Stage } from './lib/stage.mjs';
import { Traffic } from './lib/traffic.mjs';
import { eventually } from './lib/wait.mjs';

const TICK_INTERVAL_MS = 20;
/** ioredis 6 waits up to 5 s before its last attempt to connect. */
const RECONNECT_TIMEOUT_MS = 15_000;

/** ioredis sends an unanswered XADD again, so that an event can arrive twice. node-redis rejects it, so that it can be missing. */
const CLIENTS = ['ioredis6', 'redis6'];

describe('streams on three nodes', { skip: brokerName === 'redis' && 'redis-server has no such cluster' }, () => {
  let cluster;
  let services = [];

  before(async () => {
    process.env.RECOVERY = '1';
    cluster = await Cluster.start();
    const { nodes } = cluster;
    services = await Promise.all(nodes.map((_, index) => Service.start([...nodes.slice(index), ...nodes.slice(0, index)])));
  });
  after(async () => {
    delete process.env.RECOVERY;
    for (const service of services) service.stop();
    await cluster?.stop();
  });

  for (const id of CLIENTS) {
    test(`${id}: every client gets every event while nodes are killed`, async () => {
      const broker = { command: (...words) => cluster.command(...words), portOf: (index) => services[index].port };
      const stage = new Stage(broker, clientById(id), 'streams');
      try {
        await stage.startServers(3);
        const stayers = await Promise.all(stage.servers.map((server, index) => stage.connect(`stayer ${index}`, server)));
        const roamer = await stage.connect('roamer', stage.servers[0]);
        await stage.allServersCounted();
        const emit = (listeners) => Traffic.start(stage, stage.servers, { listeners, everyMs: TICK_INTERVAL_MS });
        // Its last event tells a client where to continue.
        await (await emit(stage.listeners)).stop();

        let doubled = 0;
        for (const [index, node] of cluster.nodes.entries()) {
          const affected = stage.servers.filter((_, of) => services[of].uses(node));
          await leave(stage, roamer);
          const missed = await emit(stayers);
          await node.kill();
          // node-redis rejects a command if its connection breaks.
          const areConnected = () => stage.allServersCounted().then(() => true, () => false);
          await eventually('every server is connected again', areConnected, { timeoutMs: RECONNECT_TIMEOUT_MS });
          await missed.stop();

          await recover(roamer, stage.servers[(index + 1) % 3]);
          const live = await emit(stage.listeners);
          node.start();
          await cluster.complete();
          await live.stop();

          for (const [of, server] of stage.servers.entries()) {
            const wasAffected = affected.includes(server);
            const mayMiss = id.startsWith('redis') && wasAffected;
            for (const listener of stage.listeners) {
              for (const traffic of [missed, live]) {
                const { sent, missing, doubled: more } = traffic.result(server, listener);
                doubled += more;
                const when = `after ${node.name} was killed`;
                assert.ok(mayMiss || missing.length === 0, `${listener.name} misses ${missing} of ${sent} events of server ${of} ${when}`);
                assert.ok(wasAffected || more === 0, `${listener.name} got ${more} events of server ${of} twice ${when}`);
              }
            }
          }
        }
        console.log(`${id}: ${doubled} events arrived twice`);
        stage.assertUnharmed();
      } finally {
        await stage.stop();
      }
    });
  }
});
