// The sessions of this server's users: their histories, and their reports to the keepers.

import { setTimeout as pause } from 'node:timers/promises';
import type { BroadcastOptions, Room, SocketId } from 'socket.io-adapter';
import { isPortable } from '../room-name.js';
import { type Connection, type Socket, cutOff } from '../socket-io.js';
import { type History, advance, difference, keyOf } from './history.js';
import type { Progress } from './progress.js';
import type { Parts } from './recovery.js';
import type { Session, SessionNews } from './sessions.js';

/** Maximum number of sessions in one message. */
export const SESSIONS_TOGETHER = 200;
/** The pause between the messages of a full report, for each server. All report at once, and must not overrun a keeper. */
const RENEW_PAUSE_MS = 5;

/** The time of a user at this server. */
interface Stay {
  socket: Socket;
  turn: number;
  history: History;
  /** The last offset that was sent in the open span. */
  last: string | undefined;
  /** Rooms whose subscription is not confirmed. */
  pending: Set<Room>;
  /** The last rooms, after the connection has ended. */
  endedIn?: Room[];
}

/** Each report of an end lists them, and a client can choose how many namespaces it opens. */
const SIBLINGS_MAX = 32;
/** The private ids of each connection, by namespace. */
const ofConnections = new WeakMap<Connection, Map<string, string>>();

export class OwnSessions {
  readonly #parts: Parts;
  readonly #progress: Progress;
  readonly #report: (news: SessionNews) => void;
  readonly #connected = new Map<SocketId, Stay>();
  /** Until their last report. */
  readonly #byPid = new Map<string, Stay>();
  /** All changes of one event loop iteration are reported together. */
  readonly #changed = new Set<Stay>();
  readonly #gone: string[] = [];
  /** Those with pending rooms. */
  readonly #waiting = new Set<Stay>();
  /** Those that a full report has not reached yet. */
  readonly #due = new Set<Stay>();
  #isRenewing = false;
  #lastEndAt = 0;
  #gathering: NodeJS.Immediate | undefined;

  constructor(parts: Parts, progress: Progress, report: (news: SessionNews) => void) {
    this.#parts = parts;
    this.#progress = progress;
    this.#report = report;
    parts.adapter.on('join-room', (room: Room, id: SocketId) => this.#change(id, room, true));
    parts.adapter.on('leave-room', (room: Room, id: SocketId) => this.#change(id, room, false));
  }

  /** Whether an absent user of this server can still recover. */
  get hasAbsent(): boolean {
    return Date.now() - this.#lastEndAt <= this.#parts.keptMs;
  }

  has(id: SocketId): boolean {
    return this.#connected.has(id);
  }

  /** Called when a user connects; for a recovered one, with what came before. */
  begin(socket: Socket, turn = 1, before?: Omit<History, 'open'>): void {
    // A client keeps the offset of its previous session until the first event.
    const { offset } = socket.handshake.auth;
    const start = { key: keyOf(typeof offset === 'string' ? offset : '') };
    const history = { start, past: [], ...before, open: { server: this.#progress.name } };
    const stay: Stay = { socket, turn, history, last: undefined, pending: new Set() };
    this.#connected.set(socket.id, stay);
    this.#byPid.set(socket.pid!, stay);
    const pids = ofConnections.get(socket.conn) ?? new Map<string, string>();
    if (pids.size < SIBLINGS_MAX) ofConnections.set(socket.conn, pids.set(this.#parts.adapter.nsp.name, socket.pid!));
    for (const room of roomsOf(socket)) this.#awaitSubscription(stay, room);
    this.#advance(stay);
    this.#note(stay);
  }

  /** Called for each event with an offset. */
  noteOffset({ rooms, except }: BroadcastOptions, offset: string): void {
    const members = this.#parts.adapter.rooms;
    const excepted = except?.size ? new Set([...except].flatMap((room) => [...(members.get(room) ?? [])])) : undefined;
    const note = (_: unknown, id: SocketId) => {
      const stay = this.#connected.get(id);
      if (stay && !excepted?.has(id)) stay.last = offset;
    };
    if (rooms.size === 0) this.#connected.forEach(note);
    else rooms.forEach((room) => members.get(room)?.forEach(note));
  }

  /** Called when a user has lost the connection, and can recover. */
  persist(id: SocketId): void {
    const stay = this.#connected.get(id);
    if (!stay) return;
    this.#connected.delete(id);
    this.#changed.delete(stay);
    this.#lastEndAt = Date.now();
    stay.endedIn = roomsOf(stay.socket);
    this.#advance(stay);
    stay.history.open.isAbsence = true;
    if (stay.pending.size === 0) this.#reportEnd(stay);
  }

  /** Called when a socket ends. Unless `persist` came first, its session ends for good. */
  remove(id: SocketId): void {
    const stay = this.#connected.get(id);
    if (!stay) return;
    this.#connected.delete(id);
    this.#drop(stay);
    ofConnections.get(stay.socket.conn)!.delete(this.#parts.adapter.nsp.name);
    this.#gone.push(stay.socket.pid!);
    this.#gather();
  }

  /** Ends the socket of a session, unless it has a later turn. Resolves when all changes are reported. */
  async release(pid: string, turn = Infinity): Promise<void> {
    const stay = this.#byPid.get(pid);
    if (stay && stay.turn <= turn && !stay.endedIn) cutOff(stay.socket);
    await this.flush(stay ? [stay] : []);
  }

  /** Reports all changes, after the subscriptions that these users wait for. */
  async flush(stays: Iterable<Stay> = this.#waiting): Promise<void> {
    await this.#parts.routes?.confirmed([...stays].flatMap(({ pending }) => [...pending]));
    this.#reportChanges();
  }

  /** Reports all sessions, each with a span from now on: a keeper that has just begun knows nothing of earlier positions. */
  async renew(): Promise<void> {
    for (const stay of this.#connected.values()) {
      this.#advance(stay);
      this.#due.add(stay);
    }
    if (this.#isRenewing) return;
    this.#isRenewing = true;
    for (const stay of this.#due) {
      this.#due.delete(stay);
      if (!stay.endedIn) this.#changed.add(stay);
      if (this.#changed.size < SESSIONS_TOGETHER) continue;
      this.#reportChanges();
      await pause(RENEW_PAUSE_MS * this.#parts.members.count, undefined, { ref: false });
    }
    this.#isRenewing = false;
    this.#reportChanges();
  }

  /** Called when the position has become valid. Only clients with all events that were sent so far can recover. */
  forgetPast(): void {
    for (const stay of this.#connected.values()) {
      this.#advance(stay);
      const { start, past, open } = stay.history;
      stay.history = { start: { key: past.at(-1)?.last ?? start.key, position: open.from }, past: [], open };
    }
  }

  close(): void {
    for (const stay of this.#waiting) if (stay.endedIn) this.#reportEnd(stay);
    this.#reportChanges();
  }

  #change(id: SocketId, room: Room, isJoin: boolean): void {
    const stay = this.#connected.get(id);
    if (!stay || !isPortable(room)) return;
    if (isJoin) this.#awaitSubscription(stay, room);
    this.#advance(stay);
    stay.history.past.at(-1)?.changed.push(room);
    // The confirmation follows in a moment, with a report of its own.
    if (!isJoin || !stay.pending.has(room)) this.#note(stay);
  }

  #awaitSubscription(stay: Stay, room: Room): void {
    const hold = this.#parts.routes?.pending(room);
    if (!hold || stay.pending.has(room)) return;
    stay.pending.add(room);
    this.#waiting.add(stay);
    hold.onReply(() => {
      if (!this.#waiting.has(stay)) return;
      if (!stay.endedIn) this.#advance(stay);
      stay.pending.delete(room);
      if (stay.pending.size === 0) this.#waiting.delete(stay);
      if (!stay.endedIn) return this.#note(stay);
      stay.history.open.confirmedAt = this.#progress.position;
      if (stay.pending.size === 0) this.#reportEnd(stay);
    });
  }

  /** Begins a new span. */
  #advance(stay: Stay): void {
    const { name, position } = this.#progress;
    if (stay.last !== undefined) notePending(stay);
    advance(stay.history, { server: name, from: position }, stay.last, Date.now(), this.#parts.keptMs);
    stay.last = undefined;
    if (stay.endedIn) notePending(stay);
  }

  #note(stay: Stay): void {
    this.#changed.add(stay);
    this.#gather();
  }

  #gather(): void {
    this.#gathering ??= setImmediate(() => this.#reportChanges());
  }

  #reportChanges(): void {
    clearImmediate(this.#gathering);
    this.#gathering = undefined;
    const live = [...this.#changed].map((stay) => this.#sessionOf(stay));
    this.#changed.clear();
    this.#report({ live, gone: this.#gone.splice(0) });
  }

  #reportEnd(stay: Stay): void {
    this.#drop(stay);
    const siblings = [...ofConnections.get(stay.socket.conn)!].filter(([, pid]) => pid !== stay.socket.pid);
    this.#report({ ended: [{ ...this.#sessionOf(stay), ...(siblings.length > 0 && { siblings }) }] });
  }

  #drop(stay: Stay): void {
    for (const stays of [this.#changed, this.#waiting, this.#due]) stays.delete(stay);
    if (this.#byPid.get(stay.socket.pid!) === stay) this.#byPid.delete(stay.socket.pid!);
  }

  #sessionOf(stay: Stay): Session {
    const { socket, turn, history, endedIn } = stay;
    if (!endedIn) notePending(stay);
    // A join and a leave of one room cancel each other.
    for (const span of history.past) span.changed = difference([], span.changed);
    return {
      sid: socket.id,
      pid: socket.pid!,
      rooms: endedIn ?? roomsOf(socket),
      data: socket.data,
      stay: { server: this.#parts.wire.uid, turn, history: this.#progress.isValid ? JSON.stringify(history) : '' },
    };
  }
}

/** Only for spans that are kept: a user who joins a thousand rooms at once has as many spans. */
function notePending({ history, pending }: Stay): void {
  if (pending.size > 0) history.open.pending = [...pending];
}

export function roomsOf(socket: Socket): Room[] {
  return [...socket.rooms].filter(isPortable);
}
