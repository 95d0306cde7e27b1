// Where the adapter needs more of Socket.IO than its interface for adapters. No other file of it uses names that begin with an underscore.

import type { EventEmitter } from 'node:events';
import type { Writable } from 'node:stream';
import { types } from 'node:util';
import { type Adapter, ClusterAdapter, type Room, type SocketId } from 'socket.io-adapter';
import { CarillonError } from '../error.js';

/** Interval between checks whether an empty child namespace is still needed. */
const REVIEW_MS = 500;
const CONNECT_PACKET = 0;
/** Socket.IO's reason after `socket.disconnect()`. */
const KICKED = 'server namespace disconnect';
/** All other events of a namespace come from `serverSideEmit`. */
const OWN_EVENTS: readonly unknown[] = ['connect', 'connection', 'new_namespace'];
const FIRST_POLL_BYTES = 8 * 1024;
/** An application can use the name `pid` for something else, such as the number of a player. */
const PRIVATE_ID = /^[\w-]{20}$/;

/** As in `peerDependencies`. */
const SUPPORTED = 'socket.io ^4.6.0 and socket.io-adapter ^2.5.5';
/** What is no part of Socket.IO's documented interface, so that any release can rename it. */
const NAMES_OF_NAMESPACE = ['_createSocket', '_doConnect', '_ids', '_onServerSideEmit', '_remove', 'emitReserved'];
const NAMES_OF_SOCKET = ['_cleanup', '_onclose', 'leaveAll', 'ondisconnect', 'packet', 'pid'];

// The adapter's class extends it, so this cannot wait for `createAdapter`.
if (!ClusterAdapter) throw unsupported('ClusterAdapter in socket.io-adapter');

export interface Connection {
  readyState: string;
  write(data: unknown, ...rest: unknown[]): unknown;
  close(discard?: boolean): void;
  flush(): void;
  writeBuffer: { data?: { length?: number } }[];
  transport: { name: string; writable: boolean; socket?: { _socket?: Pick<Writable, 'cork' | 'uncork'> } };
}

export type Auth = { pid?: unknown; offset?: unknown };

type Client = { conn: Connection };

/** Socket.IO emits its own events, such as `connection`, through `emitReserved`. */
export interface Emitter extends Pick<EventEmitter, 'rawListeners' | 'eventNames'> {
  emitReserved(event: string, ...args: unknown[]): boolean;
}

export interface Socket {
  id: SocketId;
  pid?: string;
  connected: boolean;
  recovered: boolean;
  rooms: Set<Room>;
  data: unknown;
  conn: Connection;
  handshake: { auth: Auth };
  use(middleware: (event: unknown, next: () => void) => void): unknown;
  join(rooms: Room | Room[]): unknown;
  leave(room: Room): unknown;
  leaveAll(): void;
  disconnect(close?: boolean): unknown;
  /** The client has called `disconnect()`. */
  ondisconnect(): void;
  packet(packet: { type: number; data: unknown }): void;
  _onclose(reason: string, description?: unknown): void;
  _cleanup(): void;
}

export interface Namespace extends Emitter {
  name: string;
  adapter?: Adapter;
  sockets: Map<SocketId, Socket>;
  server: {
    opts: {
      connectionStateRecovery?: { maxDisconnectionDuration?: number; skipMiddlewares?: boolean };
      cleanupEmptyChildNamespaces?: boolean;
    };
    sockets?: { adapter: Adapter };
    _nsps: Map<string, { adapter: Adapter }>;
    close(done?: (error?: Error) => void): unknown;
    engine?: { clients: Record<string, Connection> };
  };
  _createSocket(client: Client, auth: Auth): Promise<Socket>;
  _doConnect(socket: Socket, connected?: (socket: Socket) => void): void;
  _remove(socket: { id: SocketId }): void;
}

export interface SocketHooks {
  /** Called for each client that connects. `create` calls `restoreSession` at once if the client has a private id. */
  arrive(connection: Connection, auth: Auth, create: () => Promise<Socket>): Promise<Socket>;
  /** Called when the middleware has accepted a socket. It connects afterwards, unless its connection is closed. */
  accept(socket: Socket): Promise<void>;
  /** Called when a socket has ended or was rejected, before it leaves its rooms. */
  end(socket: Socket): void;
  /** Called for the end of a connected socket. `close` runs the listeners of `disconnecting`, `end`, and those of `disconnect`. */
  disconnect(socket: Socket, isKicked: boolean, close: () => void): void;
}

/** Throws if this Socket.IO lacks a name. A hook with such a name would silently never run. */
export function checkNames(nsp: Namespace): void {
  requireNames('Namespace', nsp, NAMES_OF_NAMESPACE);
  requireNames('Server', nsp.server, ['_nsps']);
  if (!nsp.server.opts.connectionStateRecovery) return;
  // Only a namespace knows the class of its sockets. It creates one a moment later, so this error is an unhandled rejection.
  const nobody = { conn: {} as Connection, request: { headers: {}, connection: {} } };
  const created = (Object.getPrototypeOf(nsp) as Namespace)._createSocket.call(nsp, nobody, {});
  void created.then(
    (socket) => requireNames('Socket', socket, NAMES_OF_SOCKET),
    () => {},
  );
}

function requireNames(owner: string, object: object, names: string[]): void {
  const missing = names.filter((name) => !(name in object));
  if (missing.length > 0) throw unsupported(missing.map((name) => `${owner}.${name}`).join(', '));
}

function unsupported(missing: string): CarillonError {
  return new CarillonError(
    'INVALID',
    `carillon/adapter cannot use this version of Socket.IO, which lacks ${missing}; install ${SUPPORTED}`,
  );
}

/** Before Socket.IO 4.8, `io.close()` does not wait for the adapters, which may have to pass on sessions. In 4.6, it does not even close them. */
export function closeWithServer(adapter: Adapter): void {
  const nsp = adapter.nsp as Namespace;
  const { server } = nsp;
  const { close } = server;
  if (types.isAsyncFunction(Object.getPrototypeOf(server).close)) return;
  server.close = (done) => {
    if (nsp.adapter !== adapter) return close.call(server, done);
    const stopped = new Promise<Error | undefined>((resolve) => close.call(server, resolve));
    const closed = Promise.all(Array.from(server._nsps.values(), (each) => each.adapter.close()));
    void Promise.all([stopped, closed]).then(([error]) => done?.(error));
    return closed;
  };
}

export function hookSockets(adapter: Adapter, hooks: SocketHooks): void {
  const nsp = adapter.nsp as Namespace;
  const { _createSocket: create, _doConnect: connect } = nsp;
  // The middleware must run, or a logged-out user would recover. The adapter cannot reject `true`, because that is also the default.
  nsp.server.opts.connectionStateRecovery!.skipMiddlewares = false;
  // `io.adapter(…)` can replace an adapter.
  const isActive = () => nsp.adapter === adapter;

  nsp._createSocket = (client, given) => {
    if (!isActive()) return create.call(nsp, client, given);
    // Applications show and log the handshake, and the private id is a credential.
    const { pid, ...rest } = given;
    const auth = typeof pid === 'string' && PRIVATE_ID.test(pid) ? rest : given;
    return hooks.arrive(client.conn, auth, async () => {
      // Without an offset, Socket.IO would not look for the session of a user who has had no event yet.
      const socket = await create.call(nsp, client, { pid, offset: auth.offset ?? '' });
      const { _cleanup: cleanUp, _onclose: close } = socket;
      socket.handshake.auth = auth;
      socket._cleanup = () => {
        hooks.end(socket);
        cleanUp.call(socket);
      };
      socket._onclose = (reason, description) =>
        socket.connected && hooks.disconnect(socket, reason === KICKED, () => close.call(socket, reason, description));
      return socket;
    });
  };

  nsp._doConnect = (socket, connected) => {
    if (!isActive()) return connect.call(nsp, socket, connected);
    // Outside of the promise, because an exception in a listener of `connection` must stay an uncaught one.
    void hooks.accept(socket).then(() => queueMicrotask(() => enter(socket, connected)));
  };

  function enter(socket: Socket, connected?: (socket: Socket) => void): void {
    if (!isOpen(socket.conn)) return socket._cleanup();
    const write = socket.recovered ? holdWrites(socket.conn) : undefined;
    connect.call(nsp, socket, () => {
      write?.();
      connected?.(socket);
    });
  }
}

/** The result sends what was held in one write. That is cheaper, and a short replay arrives together with its packet CONNECT. */
function holdWrites(connection: Connection): () => void {
  const { transport } = connection;
  if (!transport.writable) return () => {};
  transport.writable = false;
  return () => {
    const tcp = transport.socket?._socket;
    transport.writable = true;
    tcp?.cork();
    connection.flush();
    tcp?.uncork();
  };
}

/** Whether the application listens to `serverSideEmit` of other servers. */
export function listensToServers(nsp: Namespace): boolean {
  return nsp.eventNames().some((event) => !OWN_EVENTS.includes(event));
}

/** Sends the packet CONNECT now, and drops the one that Socket.IO is about to send. */
export function connectEarly(socket: Socket): void {
  const send = socket.packet;
  socket.packet({ type: CONNECT_PACKET, data: { sid: socket.id, pid: socket.pid } });
  socket.packet = (packet) => {
    if (packet.type === CONNECT_PACKET) socket.packet = send;
    else send.call(socket, packet);
  };
}

/** A client reads only complete responses to its polls. Until the waiting packets are sent, responses begin small and then double. */
export function pollInParts(connection: Connection): void {
  if (connection.transport.name !== 'polling') return;
  const { flush } = connection;
  let bytesMax = FIRST_POLL_BYTES;
  connection.flush = () => {
    if (!connection.transport.writable) return;
    let bytes = 0;
    const last = connection.writeBuffer.findIndex(({ data }) => (bytes += data?.length ?? 0) > bytesMax);
    const rest = last < 0 || !isOpen(connection) || connection.transport.name !== 'polling' ? [] : connection.writeBuffer.splice(last + 1);
    if (rest.length === 0) connection.flush = flush;
    bytesMax *= 2;
    flush.call(connection);
    connection.writeBuffer = rest.concat(connection.writeBuffer);
  };
}

/** As much of a namespace as an adapter without users needs. Socket.IO and the application know nothing of it. */
export function emptyNamespace(name: string, server: Namespace['server']): Namespace {
  return { name, server, sockets: new Map(), _ids: 0, _onServerSideEmit() {} } as unknown as Namespace;
}

/**
 * With `cleanupEmptyChildNamespaces`, Socket.IO closes a namespace with its last socket, although others may be connecting or away. This
 * postpones it while the namespace is needed. `prepare` runs before the decision. Returns the function that prevents the cleanup.
 */
export function postponeCleanup(nsp: Namespace, isBusy: () => boolean, prepare: () => unknown): () => void {
  if (!nsp.server.opts.cleanupEmptyChildNamespaces) return () => {};
  const sockets = trackSockets(nsp);
  let timer: NodeJS.Timeout | undefined;
  let hasEnded = false;
  // Socket.IO installs the cleanup after it has created the adapter.
  queueMicrotask(() => {
    if (!Object.hasOwn(nsp, '_remove')) return;
    const removeAndClean = nsp._remove;
    const isNeeded = () => isBusy() || [...sockets].some(({ conn }) => isOpen(conn));
    const review = async () => {
      if (!hasEnded && !isNeeded()) await prepare();
      clearTimeout(timer);
      if (hasEnded || nsp.sockets.size > 0) return;
      if (isNeeded()) timer = setTimeout(review, REVIEW_MS).unref();
      else removeAndClean({ id: '' });
    };
    nsp._remove = (socket) => {
      (Object.getPrototypeOf(nsp) as Namespace)._remove.call(nsp, socket);
      // After the application's handlers, which may ask the other servers.
      if (nsp.sockets.size === 0) setImmediate(review);
    };
  });
  return () => (hasEnded = true);
}

/** The sockets of a namespace, also those whose middleware is still running. */
function trackSockets(nsp: Namespace): ReadonlySet<Socket> {
  const [sockets, create] = [new Set<Socket>(), nsp._createSocket];
  nsp._createSocket = async (client, auth) => {
    const socket = await create.call(nsp, client, auth);
    const cleanUp = socket._cleanup;
    sockets.add(socket);
    socket._cleanup = () => {
      sockets.delete(socket);
      cleanUp.call(socket);
    };
    return socket;
  };
  return sockets;
}

export function isOpen({ readyState }: Connection): boolean {
  return readyState === 'open';
}

/** Ends a socket at once, as if its connection had broken. */
export function cutOff(socket: Socket): void {
  socket._onclose('transport close');
  socket.conn.close(true);
}

/** Removes a socket whose middleware is still running. Later, it must not affect the next socket with the same id. */
export function discard(socket: Socket): void {
  socket._cleanup();
  socket._cleanup = socket.leave = socket.leaveAll = () => {};
}
