// Where the adapter needs more of Socket.IO than its interface for adapters. No other file uses names that begin with an underscore.

import type { EventEmitter } from 'node:events';
import type { Writable } from 'node:stream';
import type { Adapter, Room, SocketId } from 'socket.io-adapter';

/** Interval between checks whether an empty child namespace is still needed. */
const REVIEW_MS = 500;
const CONNECT_PACKET = 0;
const FIRST_POLL_BYTES = 8 * 1024;
/** An application can use the name `pid` for something else, such as the number of a player. */
const PRIVATE_ID = /^[\w-]{20}$/;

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
export interface Emitter extends Pick<EventEmitter, 'rawListeners'> {
  emitReserved(event: string, ...args: unknown[]): boolean;
}

export interface Socket {
  id: SocketId;
  pid?: string;
  connected: boolean;
  recovered: boolean;
  rooms: Set<Room>;
  data: unknown;
  client: Client;
  conn: Connection;
  handshake: { auth: Auth };
  join(rooms: Room | Room[]): unknown;
  leave(room: Room): unknown;
  leaveAll(): void;
  disconnect(): unknown;
  /** The client has called `disconnect()`. */
  ondisconnect(): void;
  packet(packet: { type: number; data: unknown }): void;
  _error(error: unknown): void;
  _onclose(reason: string, description?: unknown): void;
  _cleanup(): void;
}

export interface Namespace extends Emitter {
  name: string;
  adapter?: Adapter;
  sockets: Map<SocketId, Socket>;
  server: {
    opts: { connectionStateRecovery?: { maxDisconnectionDuration?: number; skipMiddlewares?: boolean } };
    sockets?: { adapter: Adapter };
    engine?: { clients: Record<string, Connection> };
  };
  _preConnectSockets?: Map<SocketId, Socket>;
  _fns: unknown[];
  _add(client: Client, auth: Auth, connected?: (socket: Socket) => void): unknown;
  _createSocket(client: Client, auth: Auth): Promise<Socket>;
  _doConnect(socket: Socket, connected?: (socket: Socket) => void): void;
  _remove(socket: { id: SocketId }): void;
}

export interface SocketHooks {
  /** Called for each client that connects. `create` calls `restoreSession` at once if the client has a private id. */
  arrive(connection: Connection, auth: Auth, isRepeated: boolean, create: () => Promise<Socket>): Promise<Socket>;
  /** Called when the middleware has accepted a socket. After `false`, the client arrives again (`isRepeated`), and gets another socket. */
  accept(socket: Socket): boolean;
  /** Called when a socket has ended or was rejected, before it leaves its rooms. */
  end(socket: Socket): void;
  /** Called for the end of a connected socket. `close` runs the listeners of `disconnecting`, `end`, and those of `disconnect`. */
  disconnect(socket: Socket, close: () => void): void;
}

export function hookSockets(adapter: Adapter, hooks: SocketHooks): void {
  const nsp = adapter.nsp as Namespace;
  const { _createSocket: create, _doConnect: connect } = nsp;
  const repeated = new WeakSet<Auth>();
  // `io.adapter(…)` can replace an adapter.
  const isActive = () => nsp.adapter === adapter;

  nsp._createSocket = (client, given) => {
    if (!isActive()) return create.call(nsp, client, given);
    // Applications show and log the handshake, and the private id is a credential.
    const { pid, ...rest } = given;
    const auth = typeof pid === 'string' && PRIVATE_ID.test(pid) ? rest : given;
    const isRepeated = repeated.has(given);
    return hooks.arrive(client.conn, auth, isRepeated, async () => {
      // Without an offset, Socket.IO would not look for the session of a user who has had no event yet.
      const socket = await create.call(nsp, client, { pid, offset: auth.offset ?? '' });
      const { _cleanup: cleanUp, _onclose: close } = socket;
      socket.handshake.auth = auth;
      socket._cleanup = () => {
        hooks.end(socket);
        cleanUp.call(socket);
      };
      socket._onclose = (reason, description) =>
        socket.connected && hooks.disconnect(socket, () => close.call(socket, reason, description));
      // The middleware has accepted this `auth` before, so it was good for one use. The client reconnects with a new one.
      if (isRepeated) socket._error = () => client.conn.close();
      return socket;
    });
  };

  nsp._doConnect = (socket, connected) => {
    if (!isActive() || hooks.accept(socket)) {
      if (!socket.recovered) return connect.call(nsp, socket, connected);
      const write = holdWrites(socket.conn);
      return connect.call(nsp, socket, () => {
        write();
        connected?.(socket);
      });
    }
    discard(socket);
    repeated.add(socket.handshake.auth);
    nsp._add(socket.client, socket.handshake.auth, connected);
  };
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

/** What the middleware of a namespace does for a recovered socket. */
export function middlewareOf({ _fns, server }: Namespace): 'none' | 'skipped' | 'runs' {
  if (_fns.length === 0) return 'none';
  return server.opts.connectionStateRecovery?.skipMiddlewares ? 'skipped' : 'runs';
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
  let timer: NodeJS.Timeout | undefined;
  let hasEnded = false;
  // Socket.IO installs the cleanup after it has created the adapter.
  queueMicrotask(() => {
    if (!Object.hasOwn(nsp, '_remove')) return;
    const removeAndClean = nsp._remove;
    const isNeeded = () => isBusy() || [...(nsp._preConnectSockets?.values() ?? [])].some(({ conn }) => isOpen(conn));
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
