// The network between the nodes of a cluster: UDP relays that a test can interrupt.

import { createSocket } from 'node:dgram';
import { once } from 'node:events';

export class Links {
  #relays = [];
  /** The real ports of one or two nodes. A link is cut if it has all of them as its ends. */
  #cut;

  /** Relays to these ports. `ports[index]` is the address at which other nodes reach the node of `targets[index]`. */
  static async start(ports, targets) {
    const links = new Links();
    links.#relays = await Promise.all(ports.map((port, index) => links.#relay(port, targets[index])));
    return links;
  }

  /** Interrupts both directions between a node and all others. Their clients still reach them. */
  isolate(target) {
    this.#cut = [target];
  }

  /** Interrupts both directions between two nodes. */
  cut(one, other) {
    this.#cut = [one, other];
  }

  restore() {
    this.#cut = undefined;
  }

  stop() {
    for (const sockets of this.#relays) for (const socket of sockets) socket.close();
  }

  /** Returns its sockets. The target sees one address for each node that sends, as behind a NAT. */
  async #relay(port, target) {
    const own = createSocket('udp4').bind(port, '127.0.0.1');
    await once(own, 'listening');
    const sockets = [own];
    const senders = new Map();
    own.on('message', (datagram, { port: sender }) => {
      if (this.#isCut(sender, target)) return;
      let upstream = senders.get(sender);
      if (!upstream) {
        upstream = createSocket('udp4').on('error', () => {}); // A dead node refuses datagrams.
        upstream.on('message', (reply) => this.#isCut(sender, target) || own.send(reply, sender, '127.0.0.1'));
        senders.set(sender, upstream);
        sockets.push(upstream);
      }
      upstream.send(datagram, target, '127.0.0.1');
    });
    return sockets;
  }

  #isCut(...ends) {
    return this.#cut?.every((port) => ends.includes(port));
  }
}
