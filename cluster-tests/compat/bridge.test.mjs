// An application of four Socket.IO servers moves from a redis-server to a cluster of three nodes and back, one server after the other,
// while all of them broadcast. `carillon bridge` joins the brokers meanwhile. Nothing is lost or doubled, and every server sees the
// clients of all others.

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { after, before, describe, test } from 'node:test';
import { carillonBinary } from './lib/binary.mjs';
import { brokerName } from './lib/broker.mjs';
import { freePort } from './lib/ports.mjs';
import { clientById } from './lib/clients.mjs';
import { Cluster } from './lib/cluster.mjs';
import { sameNames } from './features/check.mjs';
import { RespConnection } from './lib/resp.mjs';
import { SocketIoServer } from './lib/server.mjs';
import { Service } from './lib/service.mjs';
import { Sidecar } from './lib/sidecar.mjs';
import { Stage, unique } from './lib/stage.mjs';
import { eventually } from './lib/wait.mjs';

const SERVERS = 4;
const TICK_INTERVAL_MS = 50;
const PATIENCE = { timeoutMs: 15_000 };

const combinations = [
  { client: 'ioredis6', mode: 'classic' },
  { client: 'redis6', mode: 'classic' },
  { client: 'ioredis6', mode: 'sharded static' },
  { client: 'ioredis6', mode: 'classic', hasSidecar: true },
  { client: 'redis6', mode: 'sharded static', hasSidecar: true },
];

describe('moving to another broker while both are in use', { skip: brokerName === 'redis' && 'there are two brokers' }, () => {
  const processes = [];
  let redisPort;
  let cluster;
  let service;
  let sidecar;

  before(async () => {
    redisPort = await freePort();
    run('redis-server', '--port', redisPort, '--bind', '127.0.0.1', '--save', '');
    await eventually('redis-server answers', () => RespConnection.open(redisPort).then((connection) => connection.close() ?? true, () => false));
    cluster = await Cluster.start();
    service = await Service.start(cluster.nodes);
    sidecar = await Sidecar.start([service.port], ['--keys-at', `127.0.0.1:${redisPort}`]);
    const metricsPort = await freePort();
    const nodes = cluster.nodes.map(({ clientPort }) => `127.0.0.1:${clientPort}`).join();
    run(carillonBinary(), 'bridge', '--from', `127.0.0.1:${redisPort}`, '--to', nodes, '--metrics-addr', `127.0.0.1:${metricsPort}`);
    const metrics = () => fetch(`http://127.0.0.1:${metricsPort}/metrics`).then((page) => page.text(), () => '');
    await eventually('the bridge works', async () => (await metrics()).includes('carillon_bridge_active 1'), PATIENCE);
  });
  after(async () => {
    for (const process of processes) {
      process.kill('SIGKILL');
      await once(process, 'exit');
    }
    await sidecar?.stop();
    service?.stop();
    await cluster?.stop();
  });

  function run(program, ...args) {
    processes.push(spawn(program, args.map(String), { stdio: 'ignore' }));
  }

  for (const { client, mode, hasSidecar } of combinations) {
    test(`${client}, ${mode}${hasSidecar ? ', behind --keys-at' : ''}: there and back`, async () => {
      const application = new Application(clientById(client), mode);
      try {
        for (let index = 0; index < SERVERS; index += 1) await application.start(index, redisPort);
        for (const port of [(hasSidecar ? sidecar : service).port, redisPort]) {
          for (let index = 0; index < SERVERS; index += 1) {
            await application.stop(index);
            await application.start(index, port);
          }
        }
        for (let index = 0; index < SERVERS; index += 1) await application.stop(index);
      } finally {
        await application.stage.stop();
      }
    });
  }
});

/** The servers, each with one client, and the broadcasts of each. */
class Application {
  /** The event of each server. */
  #events = [];

  constructor(client, mode) {
    this.stage = new Stage({}, client, mode);
  }

  /** Starts a server, waits until it and all others see each other, and lets it broadcast numbers. */
  async start(index, port) {
    const { stage } = this;
    // For a moment, the bridge still counts a server that has stopped.
    await this.#countedAt(port);
    const server = await SocketIoServer.start(stage.client.id, stage.mode, port, stage.prefix);
    stage.servers.push(server);
    // The new server counts the servers behind the bridge before they count it. Each of them must answer.
    await server.ask('fetchSockets');
    const listener = await stage.connect(`client-${index}`, server);
    await stage.allServersCounted(PATIENCE);
    for (const other of stage.servers) {
      const found = await other.ask('fetchSockets');
      sameNames(found.map(({ data }) => data.name), stage.listeners.map(({ name }) => name), 'fetchSockets');
    }
    const event = unique('tick');
    this.#events[index] = { server, listener, event, heardBy: [...stage.listeners] };
    await server.ask('startTicking', { event, everyMs: TICK_INTERVAL_MS });
  }

  /** Waits until a broker counts exactly the running servers. */
  async #countedAt(port) {
    const { mode, prefix, servers } = this.stage;
    const question = mode === 'classic' ? ['NUMSUB', `${prefix}-request#/#`] : ['SHARDNUMSUB', `${prefix}#/#`];
    const broker = await RespConnection.open(port);
    const isCounted = async () => (await broker.command('PUBSUB', ...question))[1] === servers.length;
    await eventually(`the broker counts ${servers.length} servers`, isCounted, PATIENCE).finally(() => broker.close());
  }

  /** Stops the broadcasts of a server, checks what arrived at the others, and ends it. */
  async stop(index) {
    const { stage } = this;
    const { server, listener, event, heardBy } = this.#events[index];
    const last = await server.ask('stopTicking');
    for (const other of heardBy.filter((candidate) => stage.listeners.includes(candidate))) {
      await eventually(`${other.name} received the last '${event}'`, () => other.numbers(event).length >= last, PATIENCE);
      assert.deepEqual(other.numbers(event), Array.from({ length: last }, (_, before) => before + 1), `what ${other.name} received`);
    }
    server.assertUnharmed();
    listener.close();
    await server.stop();
    stage.servers = stage.servers.filter((other) => other !== server);
    stage.listeners = stage.listeners.filter((other) => other !== listener);
  }
}
