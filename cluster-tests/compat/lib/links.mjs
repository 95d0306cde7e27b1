// The network between the nodes of a cluster: UDP relays that a test can interrupt. They have their own thread: otherwise the nodes would
// seem silent to each other whenever the test is busy.

import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { Worker, parentPort, workerData } from 'node:worker_threads';

/** In place of a port: every node. */
const ANY = 1;

export class Links {
  #thread;
  /** The real ports of the two ends of the cut link. The same port twice cuts all links of its node; zeros cut none. */
  #cut = new Uint16Array(new SharedArrayBuffer(4));

  /** Relays to these ports. `ports[index]` is the address at which other nodes reach the node of `targets[index]`. */
  static async start(ports, targets) {
    const links = new Links();
    links.#thread = new Worker(new URL(import.meta.url), { workerData: { links: { ports, targets, cut: links.#cut } } });
    await once(links.#thread, 'message');
    return links;
  }

  /** Interrupts both directions between a node and all others. Their clients still reach them. */
  isolate(target) {
    this.cut(target, target);
  }

  isolateAll() {
    this.cut(ANY, ANY);
  }

  /** Interrupts both directions between two nodes. */
  cut(one, other) {
    Atomics.store(this.#cut, 0, one);
    Atomics.store(this.#cut, 1, other);
  }

  restore() {
    this.cut(0, 0);
  }

  async stop() {
    await this.#thread.terminate();
  }
}

/** The target sees one address for each node that sends, as behind a NAT. */
async function relay(port, target, cut) {
  const isCut = (sender) => [0, 1].every((end) => [sender, target, ANY].includes(Atomics.load(cut, end)));
  const own = createSocket('udp4').bind(port, '127.0.0.1');
  await once(own, 'listening');
  const senders = new Map();
  own.on('message', (datagram, { port: sender }) => {
    if (isCut(sender)) return;
    let upstream = senders.get(sender);
    if (!upstream) {
      upstream = createSocket('udp4').on('error', () => {}); // A dead node refuses datagrams.
      upstream.on('message', (reply) => isCut(sender) || own.send(reply, sender, '127.0.0.1'));
      senders.set(sender, upstream);
    }
    upstream.send(datagram, target, '127.0.0.1');
  });
}

if (workerData?.links) {
  const { ports, targets, cut } = workerData.links;
  await Promise.all(ports.map((port, index) => relay(port, targets[index], cut)));
  parentPort.postMessage('listening');
}
