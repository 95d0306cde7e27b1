// A broker of three nodes: separate processes with the default timeouts.

import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { Links } from './links.mjs';
import { Node } from './node.mjs';
import { takePorts } from './ports.mjs';
import { RespConnection } from './resp.mjs';
import { eventually } from './wait.mjs';

const SIZE = 3;
const PORTS_OF_A_NODE = 3;
/** A dead node is evicted after 3.5 s, or later if an election is needed first. */
const VIEW_TIMEOUT_MS = 15_000;
const LEASE_MS = 2_500;

export class Cluster {
  nodes;
  #links;
  #folder;
  #release;

  /**
   * `flags` returns additional flags of a node; `takePort` reserves a port for them. With `hasLinks`, nodes can be isolated. `parent` is the
   * folder for the nodes' data, and `binary` replaces the one under test.
   */
  static async start({ flags = () => [], morePorts = 0, hasLinks = false, parent = tmpdir(), binary } = {}) {
    const cluster = new Cluster();
    cluster.#folder = mkdtempSync(join(parent, 'carillon-cluster-'));
    const { ports, release } = await takePorts(SIZE * (PORTS_OF_A_NODE + Number(hasLinks)) + morePorts);
    cluster.#release = release;
    const secret = join(cluster.#folder, 'secret');
    writeFileSync(secret, randomBytes(32).toString('hex'), { mode: 0o600 });
    const peerPorts = ports.splice(0, SIZE);
    const advertised = hasLinks ? ports.splice(0, SIZE) : peerPorts;
    if (hasLinks) cluster.#links = await Links.start(advertised, peerPorts);
    const peerAddrs = advertised.map((port) => `127.0.0.1:${port}`);
    cluster.nodes = peerPorts.map((peerPort, index) => {
      const name = `n${index + 1}`;
      const args = [
        ...['--peer-addr', `127.0.0.1:${peerPort}`],
        ...['--advertise-addr', peerAddrs[index]],
        ...['--peers', peerAddrs.join(',')],
        ...['--cluster-secret-file', secret],
        ...['--data-dir', join(cluster.#folder, name)],
        ...flags({ name, takePort: () => ports.pop() }),
      ];
      return new Node({ name, peerPort, clientPort: ports.shift(), adminPort: ports.shift(), args, binary });
    });
    for (const node of cluster.nodes) node.start();
    await cluster.complete().catch(async (error) => {
      await cluster.stop();
      throw error;
    });
    return cluster;
  }

  /** Interrupts the links of a node to all others. */
  isolate(node) {
    this.#links.isolate(node.peerPort);
  }

  /** Interrupts the links between all nodes. */
  isolateAll() {
    this.#links.isolateAll();
  }

  /** Interrupts the link between two nodes. Both still reach the third. */
  cutLink(one, other) {
    this.#links.cut(one.peerPort, other.peerPort);
  }

  restoreLinks() {
    this.#links.restore();
  }

  /** Waits until every node is ready and has every other one in its view, with a link. */
  async complete() {
    await Promise.all(this.nodes.map((node) => node.ready()));
    await this.#everyView('all nodes', this.nodes, this.nodes);
  }

  /** After a fault, a ready node may be on its last lease, and no status shows that. Waits until such a node is fenced. */
  async outlastLeases() {
    await this.complete();
    await pause(LEASE_MS);
  }

  /** Waits until the running nodes have evicted this one. */
  async votedOut(gone) {
    const rest = this.nodes.filter((node) => node !== gone);
    await this.#everyView(`all nodes but ${gone.name}`, rest, rest);
  }

  async #everyView(what, askedNodes, expected) {
    const names = expected.map((node) => node.name).join();
    const seen = {};
    await eventually(
      `every view holds ${what}`,
      async () => {
        for (const node of askedNodes) {
          const { members } = await node.status().catch(() => ({ members: [] }));
          seen[node.name] = members.filter((member) => member.in_view).map(({ name, link_up }) => (link_up ? name : `${name} without a link`)).sort().join();
        }
        return askedNodes.every((node) => seen[node.name] === names);
      },
      { timeoutMs: VIEW_TIMEOUT_MS, describe: () => `(it is ${JSON.stringify(seen)})` },
    );
  }

  /** The leader, according to a node that serves. */
  async leader() {
    return eventually('the cluster has a leader', async () => {
      for (const node of this.nodes) {
        const { members = [], leader } = await node.status().catch(() => ({}));
        const name = members.find((member) => member.id === leader)?.name;
        if (name) return this.nodes.find((candidate) => candidate.name === name);
      }
      return undefined;
    });
  }

  /** Sends a command to any node that is ready: the replies that the tests need are the same on all of them. */
  async command(...words) {
    for (const node of this.nodes) {
      if (!(await node.isReady())) continue;
      const connection = await RespConnection.open(node.clientPort);
      try {
        return await connection.command(...words);
      } finally {
        connection.close();
      }
    }
    throw new Error('no node is ready');
  }

  async stop() {
    await Promise.all(this.nodes.filter((node) => node.isRunning).map((node) => node.kill()));
    await this.#links?.stop();
    this.#release();
    rmSync(this.#folder, { recursive: true, force: true });
  }
}
