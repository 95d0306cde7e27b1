// Accompanies each socket through Socket.IO's steps: its creation, the middleware, the packet CONNECT, and its end.

import type { Session, SocketId } from 'socket.io-adapter';
import type { UnrecoveredReason } from '../../unrecovered.js';
import {
  type Connection,
  type Entrance,
  type Namespace,
  type Socket,
  type SocketHooks,
  discard,
  hookSockets,
  isOpen,
  middlewareOf,
} from '../socket-io.js';
import { warnOnce } from '../warnings.js';
import type { Context } from './context.js';
import { watchListeners } from './handlers.js';
import { Identification } from './identification.js';
import { LateChanges } from './late-changes.js';
import { type Login, loginOf } from './login.js';
import type { OwnSession } from './own-session.js';
import type { OwnSessions } from './own-sessions.js';
import type { Return } from './return.js';
import type { Returns } from './returns.js';
import { Siblings } from './siblings.js';
import { type Restored, restore } from './snapshot.js';

interface Arrival {
  connection: Connection;
  login: Login;
  /** Until the middleware has decided, if the client has asked for its session. */
  outcome?: Return | UnrecoveredReason;
  /** If the data of the session could not be restored as it was. */
  lacking?: Restored['lacking'];
  /** Until the middleware has accepted the socket. */
  identify?: () => Promise<Login | undefined>;
  /** The client's recovered socket, which waits until the middleware has named the user of this new one. */
  first?: Arriving;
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
  readonly #identification: Identification;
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
    this.#identification = new Identification(this.#nsp, context.identify);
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

  async arrive(
    connection: Connection,
    credentials: Socket['handshake'],
    first: Socket | undefined,
    create: () => Promise<Socket>,
  ): Promise<Socket> {
    this.count += 1;
    try {
      await this.#started;
      // The client keeps its session for another server.
      if (this.#closingEngine && this.#closingEngine === this.#nsp.server.engine) connection.close();
      const arrival: Arrival = { connection, login: loginOf(credentials), first };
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
    if (arrival.login && !this.#identification.mayBeSame(loginBefore(user), arrival.login))
      return void (arrival.outcome = this.#refuse(user));
    const { session, missed } = user.found!;
    const { extras, lacksData } = session.stay;
    const restored: Partial<Restored> | undefined =
      this.#own.originalOf(session) ?? (extras === undefined ? undefined : restore(session.data, extras));
    if (lacksData && !restored) return void this.#returns.end(user, (arrival.outcome = 'data'));
    const { data } = restored ?? session;
    arrival.lacking = restored?.lacking;
    return { sid: session.sid, pid, rooms: missed.rooms, data, missedPackets: [] };
  }

  /** Called just before the middleware. */
  #prepare(socket: Arriving, arrival: Arrival): void {
    const { outcome, login } = arrival;
    socket[ARRIVAL] = arrival;
    if (middlewareOf(this.#nsp) === 'skipped') warnOfSkipping(this.#nsp);
    if (typeof outcome === 'string') this.#reportFailure(socket, outcome);
    if (typeof outcome !== 'object') return void (arrival.identify = this.#identification.watchNew(socket, login));
    if (!outcome.isWanted) return discard(socket);
    const { data } = (outcome.socket = socket);
    arrival.identify = this.#identification.watchRecovered(socket, login, loginBefore(outcome));
    if (socket.data === data) this.lateChanges.releaseData(outcome.pid);
  }

  async accept(socket: Arriving): Promise<Entrance> {
    const arrival = socket[ARRIVAL];
    if (!arrival?.identify) return socket;
    const login = await arrival.identify();
    const recovered = arrival.first ?? socket;
    const user = recovered[ARRIVAL]?.outcome;
    if (login) arrival.login = login;
    if (user === 'data' && recovered !== socket) this.#reportFailure(socket, user);
    if (typeof user !== 'object' || !isOpen(socket.conn)) return socket;
    if (recovered === socket && user.isWanted && this.#refusesData(socket, arrival, user)) return 'repeat';
    arrival.first = undefined;
    if (login && user.isWanted && this.#identification.isSame(loginBefore(user), login)) {
      if (recovered !== socket) discard(socket);
      recovered[ARRIVAL]!.login = { ...login, identity: loginBefore(user).identity };
      return recovered;
    }
    // The middleware may have trusted the restored data. A new socket shows who the user is, and can begin their new session.
    if (recovered === socket) return 'repeat';
    if (user.isWanted) this.#refuse(user);
    discard(recovered);
    this.#reportFailure(socket, 'auth');
    return socket;
  }

  isWaiting(first: Arriving): boolean {
    const { outcome } = first[ARRIVAL]!;
    return typeof outcome === 'object' && outcome.isWanted;
  }

  /** Ends the session if the middleware has not written a field again that could not be restored. */
  #refusesData(socket: Socket, arrival: Arrival, user: Return): boolean {
    const field = arrival.lacking?.(socket.data);
    if (field === undefined) return false;
    const problem = `socket ${socket.id} has not recovered, because ${field} has an instance of a class, a function or a symbol`;
    this.#context.wire.report('lost', `${problem}; store plain values, or let the middleware set it at each connection`);
    this.#returns.end(user, (arrival.outcome = 'data'));
    discard(socket);
    return true;
  }

  #refuse(user: Return): 'auth' {
    this.#identification.explain(loginBefore(user));
    this.#returns.end(user, 'auth');
    return 'auth';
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
    const first = socket[ARRIVAL]?.first;
    const arrival = (first ?? socket)[ARRIVAL];
    const outcome = arrival?.outcome;
    this.#own.remove(socket);
    if (!arrival || typeof outcome !== 'object') return;
    if (first && outcome.isWanted && this.#identification.isSpared(loginBefore(outcome), arrival.login))
      return void (arrival.login = loginBefore(outcome));
    // If the client is still waiting, the middleware has rejected it.
    const reason = outcome.isWanted ? 'rejected' : undefined;
    this.#returns.end(outcome, reason);
    if (reason) this.#reportFailure(socket, reason);
    if (first) discard(first);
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

function loginBefore({ found }: Return): Login {
  return found!.session.stay.login!;
}

/** Socket.IO fills in its default before an adapter sees the options, so an explicit `true` gets the warning, too. */
function warnOfSkipping(nsp: Namespace): void {
  warnOnce(
    nsp,
    'CARILLON_SKIPPED_MIDDLEWARE',
    `recovered sockets skip the middleware of the namespace ${JSON.stringify(nsp.name)}: they lack what it sets, such as socket.user, and ` +
      'their tokens are not checked. Set connectionStateRecovery: { skipMiddlewares: false }',
  );
}
