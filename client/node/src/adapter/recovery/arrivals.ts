// Accompanies each socket through Socket.IO's steps: its creation, the middleware, the packet CONNECT, and its end.

import type { Session, SocketId } from 'socket.io-adapter';
import { textOf } from '../../error.js';
import type { UnrecoveredReason } from '../../unrecovered.js';
import { type Auth, type Connection, type Namespace, type Socket, type SocketHooks, discard, hookSockets, isOpen } from '../socket-io.js';
import type { Context } from './context.js';
import { watchListeners } from './handlers.js';
import { LateChanges } from './late-changes.js';
import { type Login, NO_LOGINS, isSameOwner, loginOfBrowser, loginOfUser } from './login.js';
import type { OwnSession } from './own-session.js';
import type { OwnSessions } from './own-sessions.js';
import type { Return } from './return.js';
import type { Returns } from './returns.js';
import { siblingsOf } from './session.js';
import { Siblings, endSiblings } from './siblings.js';
import { restore } from './snapshot.js';
import { Withheld } from './withheld.js';

interface Arrival {
  connection: Connection;
  /** With `identify`, only after the middleware, and only if it names somebody. */
  login?: Login;
  /** Until the middleware has decided, if the client has asked for its session. */
  outcome?: Return | UnrecoveredReason;
  /** Exactly if the outcome is a `Return`. */
  withheld?: Withheld;
  /** After the middleware. */
  session?: OwnSession;
}

/** A property of the socket, because a WeakMap with thousands of sockets slows the garbage collector. */
const ARRIVAL = Symbol('arrival');
type Arriving = Socket & { [ARRIVAL]?: Arrival };

export class Arrivals implements SocketHooks {
  /** The number of clients whose socket is being created. */
  count = 0;
  readonly lateChanges: LateChanges;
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
    this.lateChanges = new LateChanges(this.#nsp, context.wire, (pid, reason) => returns.endSession(pid, reason));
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

  async arrive(connection: Connection, auth: Auth, create: () => Promise<Socket>): Promise<Socket> {
    this.count += 1;
    try {
      await this.#started;
      // The client keeps its session for another server.
      if (this.#closingEngine && this.#closingEngine === this.#nsp.server.engine) connection.close();
      const arrival: Arrival = { connection, login: this.#context.identify === NO_LOGINS ? loginOfBrowser(auth) : undefined };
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

  /** Socket.IO would give rooms, data and missed events to the socket before the middleware. It therefore gets only the ids. */
  async restore(pid: string, offset: string): Promise<Session | undefined> {
    const arrival: Partial<Arrival> = this.#current ?? {};
    const user = (arrival.outcome = await this.#returns.find(pid, offset, arrival.connection));
    if (typeof user === 'string') return undefined;
    if (!user.isWanted) return void this.#returns.end(user);
    const { session, missed } = user.found!;
    const { login, extras, lacksData } = session.stay;
    const mayBeOwner = this.#context.identify === NO_LOGINS ? isSameOwner(login!, arrival.login) : login!.user !== undefined;
    if (!mayBeOwner) return void this.#returns.end(user, (arrival.outcome = 'auth'));
    const restored = this.#own.originalOf(session) ?? (extras === undefined ? undefined : restore(session.data, extras));
    if (lacksData && !restored) return void this.#returns.end(user, (arrival.outcome = 'data'));
    arrival.withheld = new Withheld(missed.rooms, restored ?? { data: session.data });
    return { sid: session.sid, pid, rooms: [], data: {}, missedPackets: [] };
  }

  /** Called just before the middleware. */
  #prepare(socket: Arriving, arrival: Arrival): void {
    const { outcome } = arrival;
    socket[ARRIVAL] = arrival;
    if (typeof outcome === 'string') this.#reportFailure(socket, outcome);
    if (typeof outcome !== 'object') return;
    if (!outcome.isWanted) return discard(socket);
    outcome.socket = socket;
    arrival.withheld!.watch(socket);
  }

  async accept(socket: Arriving): Promise<void> {
    const arrival = socket[ARRIVAL];
    if (!arrival || arrival.session) return;
    const { identify, wire } = this.#context;
    if (identify !== NO_LOGINS) arrival.login = await this.#ask(identify, socket);
    const { outcome: user, withheld, login } = arrival;
    if (typeof user !== 'object') return;
    if (!user.isWanted) return socket.conn.close();
    const { session } = user.found!;
    if (!isSameOwner(session.stay.login!, login)) {
      // Each of the other namespaces would cost a reconnect of its own.
      endSiblings(wire, siblingsOf(session), undefined, 'auth');
      return this.#refuse(socket, user, 'auth');
    }
    const field = withheld!.giveTo(socket);
    if (withheld!.sharesDataWith(socket)) this.lateChanges.releaseData(user.pid);
    if (field === undefined) return;
    const problem = `socket ${socket.id} has not recovered, because ${field} has an instance of a class, a function or a symbol`;
    wire.report('lost', `${problem}; store plain values, or let the middleware set it at each connection`);
    this.#refuse(socket, user, 'data');
  }

  /** A failure rejects nobody: that is up to the middleware. */
  async #ask(identify: (socket: Socket) => unknown, socket: Socket): Promise<Login | undefined> {
    try {
      return loginOfUser(await identify(socket));
    } catch (error) {
      const problem = `socket ${socket.id} cannot recover, because identify has failed (${textOf(error)})`;
      const advice = 'return a string or an integer, or undefined for nobody, from the handshake or from what the middleware has stored';
      return void this.#context.wire.report('identify', `${problem}; ${advice}`);
    }
  }

  /**
   * The socket cannot begin a new session instead: it has the old id, and the middleware has accepted it as a recovered one. The client
   * therefore has to reconnect. The keepers remember the reason, and report it for that next connection.
   */
  #refuse(socket: Socket, user: Return, reason: UnrecoveredReason): void {
    this.#returns.end(user, reason);
    socket.conn.close();
    discard(socket);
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
    const session = typeof outcome === 'object' ? this.#returns.complete(outcome, socket, login!) : this.#own.begin(socket, login);
    socket[ARRIVAL] = { connection, login, session };
  }

  end(socket: Arriving): void {
    const outcome = socket[ARRIVAL]?.outcome;
    this.#own.remove(socket);
    if (typeof outcome !== 'object') return;
    // If the client is still waiting, the middleware has rejected it.
    const reason = outcome.isWanted ? 'rejected' : undefined;
    this.#returns.end(outcome, reason);
    if (reason) this.#reportFailure(socket, reason);
  }

  disconnect(socket: Arriving, isKicked: boolean, close: () => void): void {
    const session = socket[ARRIVAL]?.session;
    const { rooms } = socket;
    if (session) session.isDisconnecting = true;
    close();
    if (session?.ended) this.lateChanges.watch(socket, rooms, session.changedWhileDisconnecting);
    // `disconnect(true)` ends all sockets, and then closes the connection. That leaves the sessions that have not returned yet.
    if (isKicked) queueMicrotask(() => isOpen(socket.conn) || Siblings.of(socket.conn).endAll(this.#context.wire));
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
