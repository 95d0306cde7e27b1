// One address for a cluster, like a Kubernetes Service: each new connection goes to a node that is ready, and stays there until
// one side closes it. The connection of a crashed node is not moved: its client has to reconnect.

import { Proxy } from './proxy.mjs';

export class Service extends Proxy {
  #portOf;

  /**
   * `nodes` in order of preference: a Service distributes clients, but a test has to know where its clients are. `portOf` chooses
   * the port of a node, `choose` the node for a new connection. The other options are those of `listen`.
   */
  static start(nodes, { portOf = (node) => node.clientPort, choose = firstReady, ...options } = {}) {
    const service = new Service();
    service.#portOf = portOf;
    return service.listen(async () => {
      const node = await choose(nodes);
      return node && portOf(node);
    }, options);
  }

  /** Whether a client of this address is connected to the node. */
  uses(node) {
    return this.targets.includes(this.#portOf(node));
  }
}

async function firstReady(nodes) {
  for (const node of nodes) if (await node.isReady()) return node;
  return undefined;
}
