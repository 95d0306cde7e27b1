// The ways to use Carillon, each with its peer. `start` returns both sides: the processes whose time counts, and what the features need.
//
// The peer is one Redis that syncs each change. Where the two sides have different clients, the time of this process counts, too.

import { once } from 'node:events';
import { commands, get, publish, publishMany, set, setMany } from './commands.mjs';
import { carillonOperator, operations, redisOperator } from './operator.mjs';
import { require } from './packages.mjs';
import { rustClients, startRustClient } from './rust.mjs';
import { socketIo } from './socket-io.mjs';
import { servers, syncingRedis } from '../benchmark.mjs';
import { carillonBinary } from '../../compat/lib/binary.mjs';
import { Cluster } from '../../compat/lib/cluster.mjs';
import { freePort } from '../../compat/lib/ports.mjs';
import { Program } from '../../compat/lib/program.mjs';
import { Sidecar } from '../../compat/lib/sidecar.mjs';
import { eventually } from '../../compat/lib/wait.mjs';

const { Redis } = require('ioredis');
const { createAdapter: classicAdapter } = require('@socket.io/redis-adapter');
const { Broker, connect: connectOurs } = require('./dist/index.js');
const { createAdapter: ourAdapter } = require('./dist/adapter.js');

const stopped = (cleanup, part) => cleanup.adopt(part, () => part.stop());
const closed = (cleanup, part) => cleanup.adopt(part, () => part.close());

async function ioredis(port, cleanup) {
  const client = new Redis({ host: '127.0.0.1', port });
  await once(client, 'ready');
  return cleanup.adopt(client, () => client.quit());
}

/** The side of a stock library. */
const stock = ({ port, pids }) => ({
  pids,
  connect: (cleanup) => ioredis(port, cleanup),
  adapter: async (key, cleanup) => classicAdapter(await ioredis(port, cleanup), await ioredis(port, cleanup), { key }),
});

/** The side of our client, which `open` makes. */
const own = (open, pids) => ({
  pids,
  connect: async (cleanup) => closed(cleanup, open()).pub,
  connectSubscriber: async (cleanup) => closed(cleanup, open()).on('gap', (gap) => Promise.reject(gap)).sub,
  adapter: async (prefix, cleanup) => ourAdapter(closed(cleanup, open()), { prefix, identify: 'no-logins' }),
});

const counting = (pid, side) => ({ ...side, pids: [...side.pids, pid] });

async function startRedis(cleanup) {
  const port = await freePort();
  const flags = ['--enable-debug-command', 'local', '--repl-diskless-sync-delay', 0];
  const redis = await servers([port], (folder) => [['redis-server', ...syncingRedis(folder, port), ...flags]]);
  return { port, pids: stopped(cleanup, redis).pids };
}

/** `port` is that of the leader. */
async function startNodes(cleanup) {
  const cluster = stopped(cleanup, await Cluster.start());
  const [{ clientPort, adminPort }, ports] = [await cluster.leader(), cluster.nodes.map((node) => node.clientPort)];
  const addresses = ports.map((port) => `127.0.0.1:${port}`).join();
  return { port: clientPort, adminPort, ports, addresses, pids: cluster.nodes.map(({ pid }) => pid) };
}

async function startSidecar(cleanup, flags = []) {
  const { ports, pids } = await startNodes(cleanup);
  const sidecar = stopped(cleanup, await Sidecar.start(ports, flags));
  await eventually('the sidecar uses the home', () => sidecar.isAtHome());
  return { port: sidecar.port, pids: [...pids, sidecar.pid] };
}

async function startOwnClient(cleanup) {
  const { addresses, pids } = await startNodes(cleanup);
  return own(() => connectOurs(addresses), pids);
}

/** An interface whose peer is ioredis at a Redis, and whose clients count. */
const withClients = (name, features, start) => ({
  name,
  features,
  start: async (cleanup) => ({ ours: counting(process.pid, await start(cleanup)), peer: counting(process.pid, stock(await startRedis(cleanup))) }),
});

export const interfaces = [
  {
    name: 'sidecar',
    features: commands,
    start: async (cleanup) => ({ ours: stock(await startSidecar(cleanup)), peer: stock(await startRedis(cleanup)) }),
  },
  {
    name: 'direct',
    features: commands,
    start: async (cleanup) => ({ ours: stock(await startNodes(cleanup)), peer: stock(await startRedis(cleanup)) }),
  },
  {
    name: '`--keys-at`',
    features: [publish, set, get, setMany],
    async start(cleanup) {
      const redis = await startRedis(cleanup);
      const sidecar = await startSidecar(cleanup, ['--keys-at', `127.0.0.1:${redis.port}`]);
      return { ours: counting(redis.pids[0], stock(sidecar)), peer: stock(redis) };
    },
  },
  {
    name: 'bridge',
    features: [publish, publishMany],
    async start(cleanup) {
      const [from, to] = [await startRedis(cleanup), await startNodes(cleanup)];
      const bridge = stopped(cleanup, new Program(carillonBinary(), ['bridge', '--from', `127.0.0.1:${from.port}`, '--to', to.addresses]));
      await bridge.started(() => bridge.printed.match(/connected/g)?.length === 2);
      const ours = { ...stock(from), pids: [...from.pids, ...to.pids, bridge.pid], connectSubscriber: stock(to).connect };
      return { ours, peer: stock(await startRedis(cleanup)) };
    },
  },
  withClients('Node.js client', [publish, publishMany, set, get], startOwnClient),
  withClients('embedded node', [publish, publishMany], async (cleanup) => {
    const broker = closed(cleanup, await Broker.start({ logLevel: 'error' }));
    return own(() => broker.client(), []);
  }),
  withClients('classic adapter, sidecar', socketIo, async (cleanup) => stock(await startSidecar(cleanup))),
  withClients('our adapter', socketIo, startOwnClient),
  {
    name: 'Rust client',
    features: rustClients,
    async start(cleanup) {
      const [nodes, redis] = [await startNodes(cleanup), await startRedis(cleanup)];
      const side = ({ pids }, ...args) => {
        const client = startRustClient(cleanup, ...args);
        return { ...client, pids: [...pids, client.pid] };
      };
      return { ours: side(nodes, 'carillon', nodes.addresses), peer: side(redis, 'redis', `redis://127.0.0.1:${redis.port}`) };
    },
  },
  {
    name: 'command line',
    features: operations,
    async start(cleanup) {
      const side = (server, operator) => ({ ...stock(server), connectTo: ioredis, operator: operator(server) });
      return { ours: side(await startNodes(cleanup), carillonOperator), peer: side(await startRedis(cleanup), redisOperator) };
    },
  },
];
