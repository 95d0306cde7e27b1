// One address for a cluster, like a Kubernetes Service: each new connection goes to a node that is ready, and stays there until
// one side closes it. The connection of a crashed node is not moved: its client has to reconnect.

import { once } from 'node:events';
import net from 'node:net';

export class Service {
  port;
  #server;
  #portOf;
  #choose;
  /** The node of each open connection. */
  #nodes = new Map();

  /**
   * `nodes` in order of preference: a Service distributes clients, but a test has to know where its clients are. `portOf` chooses
   * the port of a node, `choose` the node for a new connection. With `allowHalfOpen`, a client that has ended its side still gets replies.
   */
  static async start(nodes, { port = 0, portOf = (node) => node.clientPort, choose = firstReady, allowHalfOpen = false } = {}) {
    const service = new Service();
    service.#portOf = portOf;
    service.#choose = choose;
    service.#server = net.createServer({ allowHalfOpen }, (client) => service.#connect(client, nodes)).listen(port, '127.0.0.1');
    await once(service.#server, 'listening');
    service.port = service.#server.address().port;
    return service;
  }

  /** Whether a client of this address is connected to the node. */
  uses(node) {
    return [...this.#nodes.values()].includes(node);
  }

  stop() {
    this.#server.close();
    for (const client of this.#nodes.keys()) client.destroy();
  }

  async #connect(client, nodes) {
    client.setNoDelay().on('error', () => {});
    const node = await this.#choose(nodes);
    if (!node || client.destroyed) return client.destroy();
    const upstream = net.connect(this.#portOf(node), '127.0.0.1').setNoDelay();
    this.#nodes.set(client, node);
    client.once('close', () => this.#nodes.delete(client));
    // Data that was sent before the end arrives before the end, in both directions. A reset is forwarded as an end: Node.js 20
    // may hang at exit after `resetAndDestroy`.
    client.pipe(upstream).pipe(client);
    upstream.once('error', () => client.destroy());
    client.once('close', () => upstream.destroy());
  }
}

async function firstReady(nodes) {
  for (const node of nodes) if (await node.isReady()) return node;
  return undefined;
}
