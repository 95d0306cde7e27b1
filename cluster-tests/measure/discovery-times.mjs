// How long clients that are configured for Redis Sentinel or Redis Cluster are deaf when their server is killed: with Carillon, and
// with a real Sentinel and a real Redis Cluster. Takes about three minutes: `node discovery-times.mjs`, or with a part of a client's name.
//
// Redis runs with a master and a replica behind three Sentinels, or with three masters and three replicas, and detects a dead server
// after 5 seconds (Redis's default is 30 seconds for Sentinel and 15 for a cluster).

import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { discoveringClients } from '../compat/lib/clients.mjs';
import { Cluster } from '../compat/lib/cluster.mjs';
import { Plain } from '../compat/lib/plain.mjs';
import { takePorts } from '../compat/lib/ports.mjs';
import { RespConnection } from '../compat/lib/resp.mjs';
import { Service } from '../compat/lib/service.mjs';
import { eventually } from '../compat/lib/wait.mjs';

const DETECTION_MS = 5_000;
const PATIENCE = { timeoutMs: 40_000 };

/** Processes of redis-server in a folder of their own. */
class RedisServers {
  #folder = mkdtempSync(join(tmpdir(), 'carillon-discovery-'));
  #processes = new Map();

  async start(port, ...args) {
    const folder = join(this.#folder, `${port}`);
    mkdirSync(folder);
    const own = ['--port', port, '--bind', '127.0.0.1', '--save', '', '--dir', folder];
    const process = spawn('redis-server', [...args, ...own].map(String), { stdio: 'ignore', cwd: folder });
    this.#processes.set(port, process);
    await eventually(`redis-server answers on port ${port}`, () => this.ask(port, 'PING').catch(() => undefined));
  }

  /** A Sentinel needs a file that it can change. */
  async startSentinel(port, masterPort) {
    const file = join(this.#folder, `sentinel-${port}.conf`);
    const lines = [`sentinel monitor mymaster 127.0.0.1 ${masterPort} 2`, `sentinel down-after-milliseconds mymaster ${DETECTION_MS}`];
    writeFileSync(file, `${lines.join('\n')}\n`);
    await this.start(port, file, '--sentinel');
  }

  async ask(port, ...words) {
    const connection = await RespConnection.open(port);
    try {
      return await connection.command(...words);
    } finally {
      connection.close();
    }
  }

  async kill(port) {
    const process = this.#processes.get(port);
    this.#processes.delete(port);
    const exited = once(process, 'exit');
    process.kill('SIGKILL');
    await exited;
  }

  async stop() {
    await Promise.all([...this.#processes.keys()].map((port) => this.kill(port)));
    rmSync(this.#folder, { recursive: true, force: true });
  }
}

/** Each system returns the port for a client, kills the server on which the client listens, and stops. */
const systems = {
  async Carillon() {
    const nodes = [];
    const sentinelPorts = new Map();
    const service = await Service.start(nodes);
    const sentinels = await Service.start(nodes, { portOf: ({ name }) => sentinelPorts.get(name) });
    const flags = ({ name, takePort }) => {
      sentinelPorts.set(name, takePort());
      const announced = ['--announce-client-addr', `127.0.0.1:${service.port}`];
      return ['--cluster-facade', ...announced, '--sentinel-addr', `127.0.0.1:${sentinelPorts.get(name)}`];
    };
    const cluster = await Cluster.start({ flags, morePorts: 3 });
    nodes.push(...cluster.nodes);
    const stop = async () => {
      service.stop();
      sentinels.stop();
      await cluster.stop();
    };
    return { portFor: ({ finds }) => (finds === 'sentinel' ? sentinels : service).port, kill: () => nodes[0].kill(), stop };
  },

  async Redis({ finds }) {
    const { ports, release } = await takePorts(6);
    const servers = new RedisServers();
    const stop = async () => {
      await servers.stop();
      release();
    };
    if (finds === 'sentinel') {
      const [master, replica, ...sentinels] = ports;
      await servers.start(master);
      await servers.start(replica, '--replicaof', '127.0.0.1', master);
      for (const port of sentinels.slice(0, 3)) await servers.startSentinel(port, master);
      await eventually(
        'the Sentinels know each other and the replica',
        async () => {
          const fields = await servers.ask(sentinels[0], 'SENTINEL', 'MASTER', 'mymaster');
          const value = (name) => fields[fields.indexOf(name) + 1];
          return value('num-other-sentinels') === '2' && value('num-slaves') === '1';
        },
        PATIENCE,
      );
      return { portFor: () => sentinels.slice(0, 3), kill: () => servers.kill(master), stop };
    }
    for (const port of ports) {
      // The second port of a node is 10,000 higher by default.
      await servers.start(port, '--cluster-enabled', 'yes', '--cluster-node-timeout', DETECTION_MS);
    }
    const addresses = ports.map((port) => `127.0.0.1:${port}`);
    execFileSync('redis-cli', ['--cluster', 'create', ...addresses, '--cluster-replicas', '1', '--cluster-yes'], { stdio: 'ignore' });
    for (const port of ports) {
      const isUp = async () => String(await servers.ask(port, 'CLUSTER', 'INFO')).includes('cluster_state:ok');
      await eventually('the cluster is up', isUp, PATIENCE);
    }
    const kill = async () => {
      for (const port of ports) {
        const numbers = await servers.ask(port, 'PUBSUB', 'NUMSUB', 'news');
        if (numbers[1] > 0) return servers.kill(port);
      }
      throw new Error('no node has the subscriber');
    };
    return { portFor: () => ports, kill, stop };
  },
};

console.log('| client | Carillon | Redis |\n|---|---|---|');
for (const client of discoveringClients.filter(({ id }) => id.includes(process.argv[2] ?? ''))) {
  const cells = [];
  for (const start of Object.values(systems)) {
    const system = await start(client);
    const plain = await Plain.start(client, system.portFor(client), 'news');
    const begun = performance.now();
    await system.kill();
    const heard = plain.heardSince(performance.now(), PATIENCE);
    cells.push(await heard.then(() => `${plain.deafSince(begun)} ms`, () => `more than ${PATIENCE.timeoutMs / 1_000} s`));
    plain.stop();
    await system.stop();
  }
  console.log(`| ${client.id} | ${cells.join(' | ')} |`);
}
process.exit(0);
