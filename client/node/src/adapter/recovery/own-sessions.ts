// The sessions of this server's users, and when each one is reported to the keepers.

import { setImmediate as nextTurn, setTimeout as pause } from 'node:timers/promises';
import type { BroadcastOptions, Room, SocketId } from 'socket.io-adapter';
import { mute } from '../../dismiss.js';
import { endInGroups } from '../../reconnect.js';
import { isPortable } from '../room-name.js';
import { type Socket, cutOff } from '../socket-io.js';
import { ActiveSessions } from './active-sessions.js';
import { BATCH_ITEMS, Gathering, inBatches } from './batches.js';
import type { Context } from './context.js';
import type { Login } from './login.js';
import { type Continuation, OwnSession, roomsOf } from './own-session.js';
import type { Change, StoredSession, SessionNews } from './session.js';
import { Siblings } from './siblings.js';
import { Starts } from './starts.js';

/** The pause between the messages of a full report, for each server. All report at once, and must not overrun a keeper. */
const RENEW_PAUSE_MS = 5;
/** Interval between looks at the handlers of `connection` that are still running. */
const HANDLERS_MS = 100;

export class OwnSessions {
  readonly #context: Context;
  readonly #report: (news: SessionNews) => void;
  readonly #starts: Starts;
  readonly #connected = new Map<SocketId, OwnSession>();
  /** Until their last report. */
  readonly #byPid = new Map<string, OwnSession>();
  /** The data of users who are away. As with Socket.IO's own adapter, they get the same values if they return to this server. */
  readonly #absent = new Map<string, { turn: number; data: unknown; at: number }>();
  readonly #changed = new Set<OwnSession>();
  readonly #gone: string[] = [];
  /** Reported again when there is a keeper. */
  readonly #goneAtGap: string[] = [];
  /** Those with pending rooms. */
  readonly #waiting = new Set<OwnSession>();
  /** Those that a full report has not reached yet. */
  readonly #due = new Set<OwnSession>();
  readonly #gathering = new Gathering(() => this.#reportChanges());
  readonly #active = new ActiveSessions((session) => this.#compare(session), this.#gathering.sendNow);
  #comparing: Promise<void> | undefined;
  #isRenewing = false;
  #lastEndAt = 0;

  constructor(context: Context, report: (news: SessionNews) => void) {
    this.#context = context;
    this.#report = report;
    this.#starts = new Starts(context.adapter.nsp.server, report);
    context.adapter.on('join-room', (room: Room, id: SocketId) => this.#change(id, room, true));
    context.adapter.on('leave-room', (room: Room, id: SocketId) => this.#change(id, room, false));
  }

  /** Whether an absent user of this server can still recover, or a session would end with this adapter. */
  get isNeeded(): boolean {
    return Date.now() - this.#lastEndAt <= this.#context.keptMs || !this.#starts.isEmpty;
  }

  /** The object of the user's last socket, if that was at this server. */
  originalOf({ pid, stay }: StoredSession): { data: unknown } | undefined {
    const absent = this.#absent.get(pid);
    return stay.server === this.#context.wire.uid && absent?.turn === stay.turn ? absent : undefined;
  }

  /** Called when a user connects; for a recovered one, with what came before. Without a login, the session cannot be recovered. */
  begin(socket: Socket, login: Login | undefined, before?: Continuation): OwnSession {
    const session = new OwnSession(this.#context, socket, login, before);
    this.#connected.set(socket.id, session);
    this.#byPid.set(socket.pid!, session);
    this.#active.watch(session);
    this.#addToSiblings(session, before);
    if (this.#context.routes) for (const room of roomsOf(socket)) this.#awaitSubscription(session, room);
    this.#changed.add(session);
    this.#gathering.sendWithOthers();
    return session;
  }

  /** Called for each event with an offset. */
  noteOffset({ rooms, except }: BroadcastOptions, offset: string): void {
    const members = this.#context.adapter.rooms;
    const excepted = except?.size ? new Set([...except].flatMap((room) => [...(members.get(room) ?? [])])) : undefined;
    const note = (_: unknown, id: SocketId) => {
      const session = this.#connected.get(id);
      if (session && !excepted?.has(id)) session.last = offset;
    };
    if (rooms.size === 0) this.#connected.forEach(note);
    else rooms.forEach((room) => members.get(room)?.forEach(note));
  }

  /** Called when a user has lost the connection, and can recover. */
  persist(id: SocketId): void {
    const session = this.#connected.get(id);
    if (!session) return;
    this.#connected.delete(id);
    this.#changed.delete(session);
    this.#lastEndAt = Date.now();
    this.#absent.set(session.socket.pid!, { turn: session.turn, data: session.socket.data, at: this.#lastEndAt });
    session.end();
    if (session.pending.size === 0) this.#noteEnd(session);
  }

  /** Called when a socket ends. Unless `persist` came first, its session ends for good. */
  remove(socket: Socket): void {
    const session = this.#connected.get(socket.id);
    if (session?.socket !== socket) return;
    this.#connected.delete(socket.id);
    this.#drop(session);
    this.#starts.delete(session);
    Siblings.of(socket.conn).delete(this.#context.adapter.nsp.name);
    this.#gone.push(socket.pid!);
    this.#gathering.sendSoon();
  }

  /** Ends the socket of a session, unless it has a later turn. Resolves when its changes are reported. */
  async release(pid: string, turn = Infinity): Promise<void> {
    const session = this.#byPid.get(pid);
    if (session && session.turn <= turn && !session.ended) cutOff(session.socket);
    if (session?.pending.size) await this.#context.routes!.confirmed(session.pending);
    if (session || this.#gone.length > 0) this.#gathering.sendNow();
  }

  /** Reports all changes, after the subscriptions that users wait for. */
  async synchronize(): Promise<void> {
    await (this.#comparing ??= this.#findStale());
    await this.#context.routes?.confirmed([...this.#waiting].flatMap(({ pending }) => [...pending]));
    this.#gathering.sendNow();
  }

  /** Reports all sessions whole. */
  async renew(): Promise<void> {
    this.#starts.renew();
    for (const session of this.#connected.values()) {
      session.renew();
      this.#due.add(session);
    }
    if (this.#isRenewing) return;
    this.#isRenewing = true;
    for (const session of this.#due) {
      this.#due.delete(session);
      if (!session.ended) this.#changed.add(session);
      if (this.#changed.size < BATCH_ITEMS) continue;
      this.#gathering.sendNow();
      await pause(RENEW_PAUSE_MS * (1 + this.#context.peers.size), undefined, { ref: false });
    }
    this.#isRenewing = false;
    this.#gathering.sendNow();
  }

  /** The connected users may have missed events, and commands that take their rights. They get nothing more, and must sign in again. */
  endAtGap(): void {
    const sockets = Array.from(this.#connected.values(), ({ socket }) => socket);
    for (const session of this.#connected.values()) {
      this.#drop(session);
      this.#starts.delete(session);
      this.#goneAtGap.push(session.socket.pid!);
      mute(session.socket.conn);
    }
    this.#connected.clear();
    if (sockets.length > 0) this.#report({ gone: sockets.map(({ pid }) => pid!), reason: 'gap' });
    void endInGroups(sockets, cutOff);
  }

  /** Called when the position has become valid. The connected users have missed nothing, but their earlier offsets have no meaning. */
  restart(): void {
    if (this.#goneAtGap.length > 0) this.#report({ gone: this.#goneAtGap.splice(0), reason: 'gap' });
    for (const session of this.#connected.values()) session.forgetPast();
    void this.renew();
  }

  forgetOld(now: number): void {
    for (const [pid, { at }] of this.#absent) if (now - at > this.#context.keptMs) this.#absent.delete(pid);
  }

  close(): void {
    for (const session of this.#waiting) if (session.ended) this.#changed.add(session);
    this.#gathering.sendNow();
    this.#starts.close();
  }

  #addToSiblings(session: OwnSession, before: Continuation | undefined): void {
    const { id, pid, conn } = session.socket;
    const isListed = Siblings.of(conn).add([this.#context.adapter.nsp.name, pid!], (sibling) => {
      if (this.#connected.get(id) !== session) return;
      session.addSibling(sibling);
      this.#note(session);
    });
    // A kick in another namespace would not find it.
    if (!isListed) session.refuse('size');
    if (before) Siblings.of(conn).expect(before.siblings);
  }

  /** The calls of one turn of the event loop share this search. */
  async #findStale(): Promise<void> {
    await nextTurn();
    this.#comparing = undefined;
    for (const session of this.#connected.values()) this.#compare(session);
  }

  #compare(session: OwnSession): void {
    if (this.#connected.get(session.socket.id) === session && session.isStale) this.#changed.add(session);
  }

  #change(id: SocketId, room: Room, isJoin: boolean): void {
    const session = this.#connected.get(id);
    if (!session) return;
    if (!isPortable(room)) {
      session.localRooms += isJoin ? 1 : -1;
      return this.#note(session);
    }
    if (isJoin) this.#awaitSubscription(session, room);
    session.toggle(room);
    // The confirmation follows in a moment, with a report of its own.
    if (!isJoin || !session.pending.has(room)) this.#note(session);
  }

  #awaitSubscription(session: OwnSession, room: Room): void {
    const hold = this.#context.routes?.pending(room);
    if (!hold || session.pending.has(room)) return;
    session.pending.add(room);
    this.#waiting.add(session);
    hold.onReply(() => {
      if (!this.#waiting.has(session)) return;
      session.confirm(room);
      if (session.pending.size === 0) this.#waiting.delete(session);
      if (!session.ended) this.#note(session);
      else if (session.pending.size === 0) this.#noteEnd(session);
    });
  }

  #note(session: OwnSession): void {
    this.#changed.add(session);
    this.#gathering.sendSoon();
  }

  #noteEnd(session: OwnSession): void {
    this.#changed.add(session);
    // A keeper of 0.4.0 needs its siblings before the next `disconnectSockets(true)`.
    if (Siblings.of(session.socket.conn).areSeveral) this.#gathering.sendNow();
    else this.#gathering.sendWithOthers();
  }

  async #awaitHandlers(session: OwnSession): Promise<void> {
    while (session.starting.state === 'running') await pause(HANDLERS_MS, undefined, { ref: false });
    if (this.#connected.get(session.socket.id) === session && session.isStale) this.#note(session);
  }

  #reportChanges(): void {
    const sessions = [...this.#changed];
    const news = { live: [] as StoredSession[], changes: [] as Change[], ended: [] as StoredSession[] };
    const starting = new Set<string>();
    this.#changed.clear();
    for (const session of sessions) {
      const report = session.report();
      if (!report) continue;
      if ('sid' in report && !report.stay.failure && this.#starts.note(session)) starting.add(report.pid);
      if (!('sid' in report)) {
        news.changes.push(report);
      } else if (session.ended) {
        this.#drop(session);
        news.ended.push(report);
      } else {
        news.live.push(report);
        if (report.stay.failure === 'unfinished') void this.#awaitHandlers(session);
      }
    }
    if (this.#gone.length > 0) this.#report({ gone: this.#gone.splice(0) });
    for (const [kind, reports] of Object.entries(news)) {
      for (const batch of inBatches<{ pid: string }>(reports)) {
        const pids = batch.map(({ pid }) => pid).filter((pid) => starting.has(pid));
        this.#report({ [kind]: batch, starting: pids.length > 0 ? pids : undefined });
      }
    }
  }

  #drop(session: OwnSession): void {
    this.#changed.delete(session);
    this.#waiting.delete(session);
    this.#due.delete(session);
    this.#active.delete(session);
    if (this.#byPid.get(session.socket.pid!) === session) this.#byPid.delete(session.socket.pid!);
  }
}
