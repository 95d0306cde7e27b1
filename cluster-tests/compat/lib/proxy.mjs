// A TCP proxy whose connections fail on request.

import { once } from 'node:events';
import net from 'node:net';

export class Proxy {
  port;
  #server;
  /** Each open connection: its two sockets, its two directions, and the port that it leads to. */
  #links = new Set();
  #isCut = false;
  #isStalled = false;

  /** A proxy for a port, which ends with the test. */
  static async start(t, target) {
    const proxy = await new Proxy().listen(() => target);
    t.after(() => proxy.stop());
    return proxy;
  }

  /** `choose` returns the port for a new connection, or nothing to close it. With `allowHalfOpen`, a client that has ended its side still gets replies. */
  async listen(choose, { port = 0, allowHalfOpen = false } = {}) {
    this.#server = net.createServer({ allowHalfOpen }, (client) => this.#connect(client, choose)).listen(port, '127.0.0.1');
    await once(this.#server, 'listening');
    this.port = this.#server.address().port;
    return this;
  }

  get address() {
    return `127.0.0.1:${this.port}`;
  }

  /** The port of each open connection. */
  get targets() {
    return [...this.#links].map(({ target }) => target);
  }

  /** The socket of each client. */
  get clients() {
    return [...this.#links].map(({ client }) => client);
  }

  /** On the open connections, the broker gets the commands, and its replies wait. */
  holdReplies() {
    for (const { replies } of this.#links) replies.hold();
  }

  /** On the open connections, no more commands reach the broker. */
  loseCommands() {
    for (const { commands } of this.#links) commands.isLossy = true;
  }

  /** Nothing passes in either direction, not even a close. New connections open, and stay silent. */
  stall() {
    this.#isStalled = true;
    for (const direction of this.#directions) direction.hold();
  }

  /** Ends all connections, and accepts none. */
  cut() {
    this.#isCut = true;
    for (const { client, broker } of this.#links) for (const socket of [client, broker]) socket.destroy();
    this.#links.clear();
  }

  /** Accepts connections again. What has waited arrives late, as with TCP's retransmissions. */
  heal() {
    this.#isCut = this.#isStalled = false;
    for (const direction of this.#directions) direction.release();
  }

  stop() {
    this.#server.close();
    this.cut();
  }

  get #directions() {
    return [...this.#links].flatMap(({ commands, replies }) => [commands, replies]);
  }

  async #connect(client, choose) {
    client.on('error', () => {}); // 'close' follows.
    const target = await choose();
    if (!target || this.#isCut || client.destroyed) return client.destroy();
    const broker = net.connect({ port: target, host: '127.0.0.1', allowHalfOpen: client.allowHalfOpen }).on('error', () => {});
    const link = { client, broker, target, replies: new Direction(broker, client), commands: new Direction(client, broker, () => this.#links.delete(link)) };
    this.#links.add(link);
    if (this.#isStalled) this.stall();
  }
}

/** Data that was sent before the end arrives before the end. A reset is forwarded as an end. */
class Direction {
  isLossy = false;
  /** The writes and closes that wait for `release`. */
  #held;

  constructor(from, to, onClosed = () => {}) {
    const pass = (action) => (this.#held ? this.#held.push(action) : action());
    from.setNoDelay().on('data', (bytes) => this.isLossy || pass(() => to.write(bytes) || from.pause()));
    to.on('drain', () => from.resume()).on('close', () => from.resume());
    from.on('end', () => pass(() => to.end()));
    from.on('close', () => pass(() => onClosed(to.destroySoon())));
  }

  hold() {
    this.#held ??= [];
  }

  release() {
    for (const action of this.#held ?? []) action();
    this.#held = undefined;
  }
}
