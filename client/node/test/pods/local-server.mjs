// A Socket.IO server with Carillon's adapter in this process.

import { once } from 'node:events';
import { createServer } from 'node:http';
import { Server } from 'socket.io';
import { io as connectUser } from 'socket.io-client';
import { createAdapter } from '../../dist/adapter.js';
import { connect } from '../../dist/index.js';

export class LocalServer {
  errors = [];
  #users = [];
  #stopped;

  static async start(address, options, connectionStateRecovery) {
    const [server, http] = [new LocalServer(), createServer()];
    server.carillon = connect(address).on('error', ({ message }) => server.errors.push(message));
    server.io = new Server(http, { adapter: createAdapter(server.carillon, options), serveClient: false, connectionStateRecovery });
    await once(http.listen(0, '127.0.0.1'), 'listening');
    server.url = `http://127.0.0.1:${http.address().port}`;
    return server;
  }

  /** Connects a client. Returns both ends, and the first arguments of its events `news`. */
  async connect(...rooms) {
    const [client, news] = [connectUser(this.url, { transports: ['websocket'], forceNew: true, reconnection: false }), []];
    this.#users.push(client.on('news', (value) => news.push(value)));
    await once(client, 'connect');
    const socket = this.io.sockets.sockets.get(client.id);
    await socket.join(rooms);
    return { client, socket, news };
  }

  /** Ends the connections to the broker without a last message, as a kill would. */
  cut() {
    this.carillon.pub.disconnect();
    this.carillon.sub.disconnect();
  }

  /** Its clients can continue at another server. */
  close() {
    return (this.#stopped ??= this.io.close().then(() => this.carillon.close()));
  }

  async stop() {
    for (const user of this.#users) user.close();
    this.cut();
    await this.close();
  }
}
