// The network between the clients and one node: a TCP relay that can become a black hole.

import { once } from 'node:events';
import net from 'node:net';

export class Route {
  port;
  #server;
  #clients = new Set();
  /** During a cut, the writes and closes that wait for its end. */
  #held;

  static async start(target) {
    const route = new Route();
    route.#server = net.createServer({ allowHalfOpen: true }, (client) => route.#connect(client, target)).listen(0, '127.0.0.1');
    await once(route.#server, 'listening');
    route.port = route.#server.address().port;
    return route;
  }

  get isUsed() {
    return this.#clients.size > 0;
  }

  /** Nothing passes in either direction, not even a close. New connections open, and stay silent. */
  cut() {
    this.#held = [];
  }

  /** Everything arrives late, as with TCP's retransmissions: the node gets publishes that a sidecar has since sent to another node. */
  restore() {
    for (const action of this.#held) action();
    this.#held = undefined;
  }

  stop() {
    this.#held = undefined;
    this.#server.close();
    for (const client of this.#clients) client.destroy();
  }

  #connect(client, target) {
    this.#clients.add(client);
    client.once('close', () => this.#clients.delete(client));
    const upstream = net.connect({ port: target, host: '127.0.0.1', allowHalfOpen: true });
    this.#forward(client, upstream);
    this.#forward(upstream, client);
  }

  #forward(from, to) {
    const pass = (action) => (this.#held ? this.#held.push(action) : action());
    from.setNoDelay().on('error', () => {}); // 'close' follows.
    from.on('data', (bytes) => pass(() => to.write(bytes)));
    from.on('end', () => pass(() => to.end()));
    from.on('close', () => pass(() => to.destroySoon()));
  }
}
