// The users who are returning to this server, from their private id until the middleware has decided.
//
// Socket.IO would send missed events before the middleware, also to a user whom it rejects. It therefore gets a session without them.

import type { BroadcastOptions, Session, SocketId } from 'socket.io-adapter';
import type { Message } from '../messages.js';
import { type Connection, type Socket, discard } from '../socket-io.js';
import { entryOf } from './entry.js';
import type { Keepers } from './keepers.js';
import { KnownEvents } from './known-events.js';
import { OFFSET_CHARS_MAX } from './offsets.js';
import type { OwnSessions } from './own-sessions.js';
import { nameOf } from './position.js';
import type { Context } from './recovery.js';
import { Return } from './return.js';
import { turnOf } from './sessions.js';

/** Clients send the private id. Those of Socket.IO have 20 characters. */
const PID_CHARS_MAX = 100;
/** The application's middleware may never answer. */
const RETURN_MS_MAX = 60_000;

export class Returns {
  readonly #context: Context;
  readonly #keepers: Keepers;
  readonly #own: OwnSessions;
  readonly #endSession: (pid: string) => void;
  readonly #byPid = new Map<string, { user: Return; timer: NodeJS.Timeout }>();
  readonly #inMiddleware = new Map<SocketId, Return>();
  /** The connection for which Socket.IO is calling `restore`. */
  #connection: Connection | undefined;
  /** From this period of `forgetOld`, and from the one before. */
  #known: [KnownEvents, KnownEvents] = [new KnownEvents(), new KnownEvents()];

  constructor(context: Context, keepers: Keepers, own: OwnSessions, endSession: (pid: string) => void) {
    this.#context = context;
    this.#keepers = keepers;
    this.#own = own;
    this.#endSession = endSession;
  }

  /** Lets Socket.IO create the socket of a connection. */
  async admit(connection: Connection, create: () => Promise<Socket>): Promise<Socket> {
    this.#connection = connection;
    const created = create();
    this.#connection = undefined;
    const socket = await created;
    const user = this.#byPid.get(socket.pid!)?.user;
    if (user?.found && user.connection === connection) this.#inMiddleware.set(socket.id, Object.assign(user, { socket }));
    else if (socket.recovered) discard(socket);
    return socket;
  }

  async restore(pid: string, offset: string): Promise<Session | undefined> {
    const user = new Return(this.#context, this.#keepers, pid, this.#connection);
    if (pid.length > PID_CHARS_MAX || offset.length > OFFSET_CHARS_MAX || !user.isWanted) return undefined;
    this.abort(pid);
    this.#byPid.set(pid, { user, timer: setTimeout(() => this.abort(pid), RETURN_MS_MAX).unref() });
    void this.#own.release(pid);
    await user.find(offset);
    if (user.found?.standIn.isDisconnected) this.#endSession(pid);
    if (!user.found || !user.isWanted || user.found.standIn.isDisconnected) return void this.#end(user);
    const { session, missed } = user.found;
    // As with Socket.IO's own adapter, a user who returns to the same server has the same object.
    const here = this.#keepers.duty?.keeper?.sessions.get(pid, Date.now());
    const { data } = here?.owner === this.#context.wire.uid && turnOf(here.session) === turnOf(session) ? here.session : session;
    return { sid: session.sid, pid, rooms: missed.rooms, data, missedPackets: [] };
  }

  /** Called when the middleware has accepted a socket. Returns false for a new user. */
  complete(socket: Socket): boolean {
    const user = this.#byPid.get(socket.pid!)?.user;
    if (!user?.found) return false;
    this.#end(user);
    this.#known[0].add(socket.id, user.found.missed.known);
    user.complete(socket, this.#own);
    return true;
  }

  /** Called when a socket ends. If its client is still waiting, the middleware has rejected it. */
  remove(id: SocketId): void {
    const user = this.#inMiddleware.get(id);
    if (!user) return;
    if (user.isWanted) this.#endSession(user.pid);
    this.#end(user);
  }

  /** Called for each event and command. */
  hold(message: Message): void {
    if (this.#byPid.size === 0) return;
    const entry = entryOf(message, [], false, 0);
    for (const [pid, { user }] of this.#byPid) {
      if (!user.hold(entry)) this.abort(pid);
      if (!user.found?.standIn.isDisconnected) continue;
      this.#endSession(pid);
      this.abort(pid);
    }
  }

  /** Adds the sockets that already have an event to `opts.except`. */
  exceptKnown({ uid, number }: Message, opts: BroadcastOptions): void {
    if (number === undefined || (this.#known[0].isEmpty && this.#known[1].isEmpty)) return;
    for (const known of this.#known) for (const id of known.whoHas(nameOf(uid), number)) opts.except!.add(id);
  }

  /** Closes the connection of a returning user. The session stays as it is, and the client tries again. */
  abort(pid: string): void {
    const user = this.#byPid.get(pid)?.user;
    if (!user) return;
    this.#end(user);
    user.connection?.close();
    if (user.socket) discard(user.socket);
  }

  abortAll(isAffected: (user: Return) => boolean): void {
    for (const [pid, { user }] of this.#byPid) if (isAffected(user)) this.abort(pid);
  }

  forgetOld(): void {
    this.#known = [new KnownEvents(), this.#known[0]];
  }

  #end(user: Return): void {
    const listed = this.#byPid.get(user.pid);
    if (listed?.user !== user) return;
    clearTimeout(listed.timer);
    this.#byPid.delete(user.pid);
    if (user.socket) this.#inMiddleware.delete(user.socket.id);
    user.end();
  }
}
