// Where the adapter needs more of Socket.IO than its interface for adapters. No other file uses names that begin with an underscore.

import type { Adapter, Room, SocketId } from 'socket.io-adapter';
import type { Packet } from './messages.js';

/** Interval between checks whether an empty child namespace is still needed. */
const REVIEW_MS = 500;

export interface Connection {
  readyState: string;
  close(discard?: boolean): void;
}

type Auth = { pid?: unknown; offset?: unknown };

export interface Socket {
  id: SocketId;
  pid?: string;
  recovered: boolean;
  rooms: Set<Room>;
  data: unknown;
  conn: Connection;
  handshake: { auth: Auth };
  join(rooms: Room[]): unknown;
  leave(room: Room): unknown;
  packet(packet: Packet): void;
  _onclose(reason: string): void;
  _cleanup(): void;
}

export interface Namespace {
  name: string;
  adapter?: Adapter;
  sockets: Map<SocketId, Socket>;
  server: {
    opts: { connectionStateRecovery?: { maxDisconnectionDuration?: number } };
    sockets?: { adapter: Adapter };
    engine?: { clients: Record<string, Connection> };
  };
  _preConnectSockets?: Map<SocketId, Socket>;
  _createSocket(client: { conn: Connection }, auth: Auth): Promise<Socket>;
  _remove(socket: { id: SocketId }): void;
}

/** Calls `around` for each client that connects. `create` calls `restoreSession` at once if the client has a private id. */
export function wrapArrivals(adapter: Adapter, around: (connection: Connection, create: () => Promise<Socket>) => Promise<Socket>): void {
  const nsp = adapter.nsp as Namespace;
  const create = nsp._createSocket;
  nsp._createSocket = (client, auth) => {
    // `io.adapter(…)` has replaced it.
    if (nsp.adapter !== adapter) return create.call(nsp, client, auth);
    return around(client.conn, async () => {
      // Without an offset, Socket.IO would not look for the session of a user who has had no event yet.
      const socket = await create.call(nsp, client, { ...auth, offset: auth.offset ?? '' });
      socket.handshake.auth = auth;
      return socket;
    });
  };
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
  socket._cleanup = socket.leave = () => {};
}
