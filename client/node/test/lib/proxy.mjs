// A proxy in front of a real broker, which can hold back the broker's replies or lose the client's commands.

import { once } from 'node:events';
import net from 'node:net';

export class Proxy {
  #server;
  #links = new Set();
  #isDown = false;

  /** A proxy that ends with the test. */
  static async start(t, port) {
    const proxy = new Proxy();
    proxy.#server = net.createServer((client) => proxy.#connect(client, port)).listen(0, '127.0.0.1');
    await once(proxy.#server, 'listening');
    proxy.address = `127.0.0.1:${proxy.#server.address().port}`;
    t.after(() => {
      proxy.#server.close();
      proxy.cut();
    });
    return proxy;
  }

  /** On the open connections, the broker gets the commands, and its replies wait. */
  holdReplies() {
    for (const { broker } of this.#links) broker.pause();
  }

  /** On the open connections, no more commands reach the broker. */
  loseCommands() {
    for (const { client } of this.#links) client.removeAllListeners('data');
  }

  /** Ends all connections, and accepts none. */
  cut() {
    this.#isDown = true;
    for (const { client } of this.#links) client.destroy();
    this.#links.clear();
  }

  /** Passes on replies and accepts connections again. */
  heal() {
    this.#isDown = false;
    for (const { broker } of this.#links) broker.resume();
  }

  #connect(client, port) {
    if (this.#isDown) return void client.destroy();
    const broker = net.connect(port, '127.0.0.1');
    this.#links.add({ client, broker });
    for (const [from, to] of [[client, broker], [broker, client]]) {
      from.setNoDelay().on('data', (bytes) => to.write(bytes)).on('error', () => {}).on('close', () => to.destroy());
    }
  }
}
