// Accompanies each socket through Socket.IO's steps: its creation, the middleware, the packet CONNECT, and its end.

import type { Session, SocketId } from 'socket.io-adapter';
import type { UnrecoveredReason } from '../../unrecovered.js';
import {
  type Auth,
  type Connection,
  type Namespace,
  type Socket,
  type SocketHooks,
  discard,
  hookSockets,
  isOpen,
  middlewareOf,
} from '../socket-io.js';
import type { Context } from './context.js';
import { watchListeners } from './handlers.js';
import { difference } from './history.js';
import { LateChanges } from './late-changes.js';
import { type Login, digestOfAuth, watchMiddleware } from './login.js';
import { type OwnSession, roomsOf } from './own-session.js';
import type { OwnSessions } from './own-sessions.js';
import type { Return } from './return.js';
import type { Returns } from './returns.js';
import { textOfData } from './socket-data.js';

interface Arrival {
  connection: Connection;
  login: Login;
  /** Until the middleware has decided, if the client has asked for its session. */
  outcome?: Return | UnrecoveredReason;
  /** While the middleware has to identify the user. */
  identify?: () => string | undefined;
  /** After the middleware. */
  session?: OwnSession;
}

/** A property of the socket, because a WeakMap with thousands of sockets slows the garbage collector. */
const ARRIVAL = Symbol('arrival');
type Arriving = Socket & { [ARRIVAL]?: Arrival };

const warnedServers = new WeakSet<object>();

export class Arrivals implements SocketHooks {
  /** The number of clients whose socket is being created. */
  count = 0;
  readonly lateChanges = new LateChanges((pid, reason) => this.#returns.endSession(pid, reason));
  readonly #context: Context;
  readonly #nsp: Namespace;
  readonly #own: OwnSessions;
  readonly #returns: Returns;
  readonly #started: Promise<void>;
  /** The one for which Socket.IO is calling `restore`. */
  #current: Arrival | undefined;
  /** The engine accepts connections until all namespaces have closed. */
  #closingEngine: object | undefined;

  /** Clients wait until `started`. */
  constructor(context: Context, own: OwnSessions, returns: Returns, started: Promise<void>) {
    this.#context = context;
    this.#nsp = context.adapter.nsp;
    this.#own = own;
    this.#returns = returns;
    this.#started = started;
    hookSockets(context.adapter, this);
    // A namespace emits `connect` and `connection` with the socket. What they do for a recovered one, they do again the next time.
    watchListeners(this.#nsp, (socket) => {
      const session = (socket as Arriving | undefined)?.[ARRIVAL]?.session;
      return session?.socket.recovered ? undefined : session?.starting;
    });
  }

  async arrive(connection: Connection, auth: Auth, isRepeated: boolean, create: () => Promise<Socket>): Promise<Socket> {
    this.count += 1;
    try {
      await this.#started;
      // The client keeps its session for another server.
      if (this.#closingEngine && this.#closingEngine === this.#nsp.server.engine) connection.close();
      const arrival: Arrival = { connection, login: { auth: digestOfAuth(auth) }, outcome: isRepeated ? 'auth' : undefined };
      this.#current = arrival;
      const created = create();
      this.#current = undefined;
      const socket = await created;
      this.#prepare(socket, arrival);
      return socket;
    } finally {
      this.count -= 1;
    }
  }

  /** Socket.IO would send missed events before the middleware, also to a user whom it rejects. It therefore gets none. */
  async restore(pid: string, offset: string): Promise<Session | undefined> {
    const arrival: Partial<Arrival> = this.#current ?? {};
    const user = (arrival.outcome = await this.#returns.find(pid, offset, arrival.connection));
    if (typeof user === 'string') return undefined;
    if (!user.isWanted) return void this.#returns.end(user);
    const canIdentify = middlewareOf(this.#nsp) === 'runs' && loginOf(user)?.identity !== undefined;
    if (hasOtherAuth(user, arrival.login) && !canIdentify) return void this.#returns.end(user, (arrival.outcome = 'auth'));
    const { session, missed } = user.found!;
    const data = this.#own.dataOf(session);
    if (session.stay?.lacksData && data === session.data) return void this.#returns.end(user, (arrival.outcome = 'data'));
    this.lateChanges.releaseData(pid);
    return { sid: session.sid, pid, rooms: missed.rooms, data, missedPackets: [] };
  }

  /** Called just before the middleware. */
  #prepare(socket: Arriving, arrival: Arrival): void {
    const { outcome, login } = arrival;
    const middleware = middlewareOf(this.#nsp);
    socket[ARRIVAL] = arrival;
    if (middleware === 'skipped') warnOnce(this.#nsp);
    if (typeof outcome === 'string') this.#reportFailure(socket, outcome);
    if (typeof outcome === 'object') {
      if (!outcome.isWanted) return discard(socket);
      outcome.socket = socket;
      login.identity = loginOf(outcome)?.identity;
      // A refreshed token looks like that of another person. The middleware tells them apart if it treats the socket as a new one.
      if (hasOtherAuth(outcome, login)) Object.assign(socket, { recovered: false, data: {} });
    }
    if (middleware === 'runs' && !socket.recovered) arrival.identify = watchMiddleware(socket);
  }

  accept(socket: Arriving): boolean {
    const arrival = socket[ARRIVAL];
    if (!arrival?.identify) return true;
    const { outcome: user, login } = arrival;
    login.identity = arrival.identify();
    if (typeof user !== 'object') return true;
    const { session, missed } = user.found!;
    const before = this.#own.dataOf(session) as object;
    const data = { ...before, ...(socket.data as object) };
    // What the middleware does only for new users must not undo a later change.
    const isUnchanged = textOfData(data) === textOfData(before) && difference(missed.rooms, roomsOf(socket)).length === 0;
    if (login.identity !== loginOf(user)!.identity || !isUnchanged) {
      this.#returns.end(user, 'auth');
      return false;
    }
    socket.data = data;
    return (socket.recovered = true);
  }

  /** Called when a socket joins its own room. Socket.IO does that after the middleware, just before the packet CONNECT. */
  welcome(id: SocketId): void {
    const socket: Arriving | undefined = this.#nsp.sockets.get(id);
    const arrival = socket?.[ARRIVAL];
    if (!socket?.pid || !arrival || arrival.session) return;
    const { outcome, connection, login } = arrival;
    // A command that was held can make the socket join its own room again.
    socket[ARRIVAL] = undefined;
    if (socket.recovered) this.#context.wire.clients.sub.stats.recovered += 1;
    const session = typeof outcome === 'object' ? this.#returns.complete(outcome, socket, login) : this.#own.begin(socket, login);
    socket[ARRIVAL] = { connection, login, session };
  }

  end(socket: Arriving): void {
    const { outcome } = socket[ARRIVAL] ?? {};
    this.#own.remove(socket);
    if (typeof outcome === 'object') {
      // If the client is still waiting, the middleware has rejected it.
      const reason = outcome.isWanted ? 'rejected' : undefined;
      this.#returns.end(outcome, reason);
      if (reason) this.#reportFailure(socket, reason);
    }
  }

  disconnect(socket: Arriving, close: () => void): void {
    const session = socket[ARRIVAL]?.session;
    const { rooms } = socket;
    if (session) session.isDisconnecting = true;
    close();
    if (session?.ended) this.lateChanges.watch(socket, rooms);
  }

  close(): void {
    this.lateChanges.check();
    this.#closingEngine = this.#nsp.server.engine;
  }

  /** A client whose connection has ended will ask again. */
  #reportFailure({ id, conn }: Socket, reason: UnrecoveredReason): void {
    if (isOpen(conn)) this.#context.wire.clients.sub.reportUnrecovered({ reason, namespace: this.#nsp.name, socketId: id });
  }
}

/** Undefined in the session of an older server. */
function loginOf({ found }: Return): Login | undefined {
  return found!.session.stay?.login;
}

function hasOtherAuth(user: Return, login: Login | undefined): boolean {
  const before = loginOf(user);
  return before !== undefined && login !== undefined && before.auth !== login.auth;
}

/** Socket.IO fills in its default before an adapter sees the options, so an explicit `true` gets the warning, too. */
function warnOnce({ name, server }: Namespace): void {
  if (warnedServers.has(server)) return;
  warnedServers.add(server);
  process.emitWarning(
    `recovered sockets skip the middleware of the namespace ${JSON.stringify(name)}: they lack what it sets, such as socket.user, and ` +
      'their tokens are not checked. Set connectionStateRecovery: { skipMiddlewares: false }',
    { code: 'CARILLON_SKIPPED_MIDDLEWARE' },
  );
}
