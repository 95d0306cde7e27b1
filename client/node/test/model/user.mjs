// A real Socket.IO client with a network that can fail. It records raw packets, so that it sees events to a rejected user, too.

import { Manager } from 'socket.io-client';
import { Credentials } from './login.mjs';

const EVENT_TYPES = new Set([2, 5]);

export class User {
  /** The session in the model, and the record of what has arrived in it. */
  session;
  ledger;
  /** The server's end of the connection, which may hang. */
  socket;
  /** The last attempt to connect. */
  attempt;
  /** Events that no check has seen yet. */
  inbox = [];
  offsets = [];
  /** Until the next offset arrives, or a new session begins. */
  isLowered = false;
  credentials = new Credentials();
  /** For each connection that hangs, the function that ends it at the server. */
  #hanging = [];

  constructor(name, namespace, transport) {
    this.name = name;
    // Each attempt sets the address.
    const manager = new Manager({ transports: [transport], autoConnect: false, reconnection: false, timeout: false });
    this.client = manager.socket(namespace);
    manager.on('packet', ({ type, data }) => EVENT_TYPES.has(type) && this.inbox.push({ args: [...data], isBeforeConnect: !this.client.connected }));
    this.client.on('news', (...args) => {
      const last = args.at(-1);
      if (typeof last === 'function') last();
      if (typeof last !== 'string') return;
      this.offsets.push(last);
      this.isLowered = false;
    });
    this.client.on('connect', () => Object.assign(this.attempt, { outcome: this.client.recovered ? 'recovered' : 'new', id: this.client.id }));
    this.client.on('connect_error', ({ message }) => (this.attempt.outcome ??= message));
    this.client.on('disconnect', (reason) => (this.attempt.outcome ??= reason));
  }

  connect(url, attempt) {
    this.attempt = attempt;
    this.client.io.uri = url;
    this.client.io.opts.query = { attempt: attempt.number };
    ({ auth: this.client.auth, headers: this.client.io.opts.extraHeaders } = this.credentials.handshake);
    this.client.connect();
    if (!attempt.breaks) return;
    // The first packet is the request. The client hears nothing after it.
    const { engine } = this.client.io;
    engine.once('flush', () => (engine.transport.onData = () => {}));
    engine.once('drain', () => (attempt.isSent = true));
  }

  lowerOffset(index) {
    this.client._lastOffset = this.offsets[index % this.offsets.length];
    this.isLowered = this.offsets.length > 0;
  }

  /** Ends the connection at the client only. Data from the server is lost. */
  hang() {
    const { transport } = this.client.io.engine ?? {};
    if (!transport || transport.readyState === 'closed') return;
    this.#hanging.push(transport.ws ? detachWebSocket(transport) : detachPolling(transport));
    transport.onClose();
  }

  /** Ends the connection on both sides, and also those that hang. */
  break() {
    this.hang();
    for (const end of this.#hanging.splice(0)) end();
  }
}

function detachWebSocket(transport) {
  const websocket = Object.assign(transport.ws, { onmessage: null, onclose: null, onerror: () => {} });
  transport.ws = undefined;
  return () => websocket.terminate();
}

function detachPolling(transport) {
  transport.onData = () => {};
  // 1 is Engine.IO's packet `close`.
  return () => transport.doWrite('1', () => {});
}
