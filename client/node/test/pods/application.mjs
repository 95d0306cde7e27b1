// Servers of one application in this process, which end with the test.

import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { within } from '../../../../cluster-tests/compat/lib/wait.mjs';
import { LocalServer } from './local-server.mjs';
import { roleIn } from './role.mjs';
import { WAIT_MS_MAX, until } from './until.mjs';

export class Application {
  /** With characters that have a meaning in patterns. */
  prefix = `[${randomUUID()}]`;
  servers = [];
  #started = [];
  #address;
  #recovery;

  constructor(t, address, recovery = {}) {
    [this.#address, this.#recovery] = [address, recovery || undefined];
    t.after(() => Promise.all(this.#started.map((server) => server.stop())));
  }

  static async start(t, address, servers, recovery = {}) {
    const application = new Application(t, address, recovery);
    while (application.servers.length < servers) await application.add();
    await application.routes();
    if (recovery) await application.keepers();
    return application;
  }

  /** Starts a server, and records its role and the channels of the events that reach it. */
  async add(subscriptionMode = 'dynamic', address = this.#address, { adapter, ...more } = {}) {
    const server = await LocalServer.start(address, { prefix: this.prefix, subscriptionMode, ...adapter }, this.#recovery, more);
    server.channels = [];
    // The listener of messages below needs one for gaps.
    server.carillon.on('gap', () => {});
    server.carillon.sub.on('message', (channel, text) => {
      const { data } = text.startsWith('{') ? JSON.parse(text) : {};
      if (data?.packet) server.channels.push(channel.split('#/#')[1]);
      server.role = roleIn(text, server.io) ?? server.role;
    });
    this.#started.push(server);
    this.servers.push(server);
    await server.carillon.sub.subscribe(`${this.prefix}#/#room#probe`);
    return server;
  }

  /** Waits until all servers use the channels of rooms. */
  async routes() {
    for (const server of this.servers) {
      const own = `"uid":"${server.io.sockets.adapter.uid}"`;
      let isRouted = false;
      const note = (channel, text) => (isRouted ||= channel.endsWith('#probe') && text.includes(own));
      server.carillon.sub.on('message', note);
      await until('a server uses the channels of rooms', () => isRouted || !server.io.to('probe').emit('probe'));
      server.carillon.sub.off('message', note);
    }
  }

  keepers() {
    return until('there are two keepers', () => {
      const keepers = this.servers.filter(({ role }) => role?.rank);
      return keepers.length === 2 && keepers.every(({ role }) => role.isReady) && keepers;
    });
  }

  close(server) {
    this.servers.splice(this.servers.indexOf(server), 1);
    return server.close();
  }

  kill(server) {
    server.cut();
    return this.close(server);
  }
}

/** Breaks a client's connection. */
export async function leave({ client }) {
  if (client.connected) await Promise.all([once(client, 'disconnect'), client.io.engine.close()]);
}

/** Breaks a client's connection, so that its server does not notice. */
export async function hang(user) {
  const { ws } = user.client.io.engine.transport;
  Object.assign(ws, { onmessage: null, close() {} });
  user.hanging.push(ws);
  await leave(user);
}

/** Sends an event to everybody, and waits until these users have it. */
export async function tell(server, text, ...users) {
  server.io.emit('news', text);
  await until(`'${text}' arrives`, () => users.every(({ news }) => news.includes(text)));
}

/** Connects a client again. Returns whether it has recovered its state. */
export async function returnTo(server, { client }) {
  client.io.uri = server.url;
  await within('the client connects', once(client.connect(), 'connect'), WAIT_MS_MAX);
  return client.recovered;
}
