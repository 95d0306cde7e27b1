// The users who are returning to this server, from their private id until the middleware has decided.

import type { BroadcastOptions } from 'socket.io-adapter';
import type { UnrecoveredReason } from '../../unrecovered.js';
import type { Message } from '../messages.js';
import { type Connection, type Socket, discard } from '../socket-io.js';
import type { Context } from './context.js';
import { entryOf } from './entry.js';
import type { Keepers } from './keepers.js';
import { KnownEvents } from './known-events.js';
import type { Login } from './login.js';
import { OFFSET_CHARS_MAX } from './offsets.js';
import type { OwnSession } from './own-session.js';
import type { OwnSessions } from './own-sessions.js';
import { nameOf } from './position.js';
import { Return } from './return.js';
import type { SessionNews } from './session.js';

/** Clients send the private id. Those of Socket.IO have 20 characters. */
const PID_CHARS_MAX = 100;
/** The application's middleware may never answer. */
const RETURN_MS_MAX = 60_000;

export class Returns {
  readonly #context: Context;
  readonly #keepers: Keepers;
  readonly #own: OwnSessions;
  readonly #report: (news: SessionNews) => void;
  readonly #byPid = new Map<string, { user: Return; timer: NodeJS.Timeout }>();
  readonly #holding = new Set<Return>();
  /** From this period of `forgetOld`, and from the one before. */
  #known: [KnownEvents, KnownEvents] = [new KnownEvents(), new KnownEvents()];

  constructor(context: Context, keepers: Keepers, own: OwnSessions, report: (news: SessionNews) => void) {
    this.#context = context;
    this.#keepers = keepers;
    this.#own = own;
    this.#report = report;
  }

  /** Takes a session with its missed events. `complete` or `end` must follow. */
  async find(pid: string, offset: string, connection: Connection | undefined): Promise<Return | UnrecoveredReason> {
    const user = new Return(this.#context, this.#keepers, this.#holding, pid, connection);
    if (pid.length > PID_CHARS_MAX || !user.isWanted) return 'unknown';
    if (offset.length > OFFSET_CHARS_MAX) return 'offset';
    this.abort(pid);
    this.#byPid.set(pid, { user, timer: setTimeout(() => this.abort(pid), RETURN_MS_MAX).unref() });
    void this.#own.release(pid);
    const reason = (await user.find(offset)) ?? (user.found!.absent.isDisconnected ? 'disconnected' : undefined);
    if (reason) this.end(user, user.found && reason);
    return reason ?? user;
  }

  /** Called when the middleware has accepted the user's socket. */
  complete(user: Return, socket: Socket, login: Login): OwnSession {
    this.end(user);
    this.#known[0].add(socket.id, user.found!.missed.known);
    return user.complete(socket, login, this.#own);
  }

  /** Ends a return. With a reason, the session ends, too. */
  end(user: Return, reason?: UnrecoveredReason): void {
    if (reason) this.#report({ gone: [user.pid], reason });
    const listed = this.#byPid.get(user.pid);
    if (listed?.user !== user) return;
    clearTimeout(listed.timer);
    this.#byPid.delete(user.pid);
    user.end();
  }

  /** Ends a session for good, wherever its user is. */
  endSession(pid: string, reason: UnrecoveredReason): void {
    this.#report({ gone: [pid], reason });
    this.abort(pid);
    // Not within the application's call that has ended it.
    queueMicrotask(() => void this.#own.release(pid));
  }

  /** Called for each event and command. */
  hold(message: Message): void {
    if (this.#holding.size === 0) return;
    const entry = entryOf(message, [], false, 0);
    for (const user of this.#holding) {
      if (!user.hold(entry)) this.abort(user.pid);
      if (user.found?.absent.isDisconnected) this.endSession(user.pid, 'disconnected');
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
    this.end(user);
    user.connection?.close();
    if (user.socket) discard(user.socket);
  }

  /** Called when the held events may be incomplete. */
  abortHolding(): void {
    for (const { pid } of this.#holding) this.abort(pid);
  }

  forgetOld(): void {
    this.#known = [new KnownEvents(), this.#known[0]];
  }

  close(): void {
    for (const pid of this.#byPid.keys()) this.abort(pid);
  }
}
