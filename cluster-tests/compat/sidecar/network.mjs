// A cluster of three nodes, a route to each of them, and a TCP balancer in front of the routes.

import { Cluster } from '../lib/cluster.mjs';
import { Proxy } from '../lib/proxy.mjs';
import { Service } from '../lib/service.mjs';

const PROBE_INTERVAL_MS = 1_000;

export class Network {
  cluster;
  /** The route to each node. */
  routes = new Map();
  /** Uses the ready nodes in turn. Like a Kubernetes Service, it notices a failed node late, and a stalled route never. */
  balancer;
  #unready = new Set();
  #probing;
  #turn = 0;

  static async start() {
    const network = new Network();
    network.cluster = await Cluster.start({ hasLinks: true });
    const { nodes } = network.cluster;
    for (const node of nodes) network.routes.set(node, await new Proxy().listen(() => node.clientPort, { allowHalfOpen: true }));
    network.balancer = await Service.start(nodes, {
      portOf: (node) => network.routes.get(node).port,
      choose: () => network.#next(),
      allowHalfOpen: true,
    });
    network.#probing = setInterval(() => network.#probe(), PROBE_INTERVAL_MS);
    return network;
  }

  get ports() {
    return [...this.routes.values()].map(({ port }) => port);
  }

  /** Waits until all nodes serve, and the balancer knows it. */
  async complete() {
    await this.cluster.complete();
    await this.#probe();
  }

  async stop() {
    clearInterval(this.#probing);
    this.balancer.stop();
    for (const route of this.routes.values()) route.stop();
    await this.cluster.stop();
  }

  #probe() {
    return Promise.all(this.cluster.nodes.map(async (node) => ((await node.isReady()) ? this.#unready.delete(node) : this.#unready.add(node))));
  }

  #next() {
    const ready = this.cluster.nodes.filter((node) => !this.#unready.has(node));
    return ready[this.#turn++ % ready.length];
  }
}
