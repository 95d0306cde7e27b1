// A Socket.IO server with Carillon's adapter in this process.

import { once } from 'node:events';
import { createServer } from 'node:http';
import { io as connectUser } from 'socket.io-client';
import { Server, load, withoutLogins } from './builds.mjs';

export class LocalServer {
  errors = [];
  /** Why users have not recovered. */
  reasons = [];
  #users = [];
  #hanging = [];
  #stopped;

  /** `dist` is the folder of another build. `carillon` is the client of another server. Further options are for Socket.IO. */
  static async start(address, options, connectionStateRecovery, { dist, carillon, ...more } = {}) {
    const { connect, createAdapter } = await load(dist);
    const [server, http] = [new LocalServer(), createServer()];
    server.carillon = carillon ?? connect(address).on('error', ({ message }) => server.errors.push(message));
    server.carillon.on('unrecovered', ({ reason }) => server.reasons.push(reason));
    server.io = new Server(http, { adapter: createAdapter(server.carillon, { ...withoutLogins(dist), ...options }), serveClient: false, connectionStateRecovery, ...more });
    await once(http.listen(0, '127.0.0.1'), 'listening');
    server.url = `http://127.0.0.1:${http.address().port}`;
    return server;
  }

  /** Connects a client. Returns both ends, and the first arguments of its events `news`. */
  connect(...rooms) {
    return this.connectTo('/', ...rooms);
  }

  connectTo(namespace, ...rooms) {
    return this.connectWith({}, namespace, rooms);
  }

  /** `options` are those of the client. */
  async connectWith(options, namespace = '/', rooms = []) {
    const [client, news] = [connectUser(this.url + namespace, { transports: ['websocket'], forceNew: true, reconnection: false, ...options }), []];
    this.#users.push(client.on('news', (value) => news.push(value)));
    await once(client, 'connect');
    const socket = this.io.of(namespace).sockets.get(client.id);
    await socket.join(rooms);
    return { client, socket, news, hanging: this.#hanging };
  }

  /** Ends the connections to the broker without a last message, as a kill would. */
  cut() {
    this.carillon.pub.disconnect();
    this.carillon.sub.disconnect();
  }

  /** The server's clients can continue at another server. */
  close() {
    return (this.#stopped ??= this.io.close().then(() => this.carillon.close()));
  }

  async stop() {
    for (const user of this.#users) user.close();
    for (const ws of this.#hanging) ws.terminate();
    this.cut();
    await this.close();
  }
}
