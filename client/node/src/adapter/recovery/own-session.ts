// The session of one user of this server: its history, and what the keepers have been told of it.

import type { Room } from 'socket.io-adapter';
import type { UnrecoveredReason } from '../../unrecovered.js';
import { isPortable } from '../room-name.js';
import type { Socket } from '../socket-io.js';
import { sizeOf } from './batches.js';
import { type Caller, callerOf } from './caller.js';
import type { Context } from './context.js';
import { Handlers } from './handlers.js';
import { type History, type PastInterval, advance, difference, keyOf } from './history.js';
import type { Login } from './login.js';
import type { LongReplay } from './long-replay.js';
import type { Change, Sibling, StoredSession } from './session.js';
import { Siblings } from './siblings.js';
import { type Snapshot, hasCollection, isSameSnapshot, jsonIn, snapshotOf } from './snapshot.js';
import { peekAtData } from './socket-data.js';

/** For rooms, data and history together. Each keeper stores them, and they must fit into one message. */
const SESSION_BYTES_MAX = 1024 * 1024;
/** The extras of the data can repeat all of it, in Base64. */
const EXTRAS_BYTES_MAX = 2 * SESSION_BYTES_MAX;
/** A session that cannot be recovered is reported whole at each change, so it names only few rooms. */
const REFUSAL_ROOMS_MAX = 64;
const REFUSAL_ROOMS_BYTES_MAX = 8 * 1024;

/** What a recovered session begins with. */
export interface Continuation extends Omit<History, 'open'> {
  turn: number;
  replay: LongReplay | undefined;
  siblings: Sibling[];
}

/** What the keepers have. */
interface Reported {
  data: Snapshot | undefined;
  failure: UnrecoveredReason | undefined;
  /** The last past interval, and the length of its `changed`. */
  interval: PastInterval | undefined;
  changed: number;
  /** When the changes have become as large as the last whole report, the next one replaces them. */
  bytesLeft: number;
}

export class OwnSession {
  readonly socket: Socket;
  readonly turn: number;
  /** The listeners of `connection` of a new session. */
  readonly starting = new Handlers();
  /** From the event `disconnecting` on. */
  isDisconnecting = false;
  /** The first join or leave after that. */
  changedWhileDisconnecting: Caller | undefined;
  /** Rooms whose subscription is not confirmed. */
  readonly pending = new Set<Room>();
  /** The last offset that was sent in the open interval. */
  last: string | undefined;
  /** The state at the end of the connection. */
  ended: { rooms: Room[]; data: Snapshot | undefined; original: unknown; hadFinished: boolean; atMs: number } | undefined;
  /** The number of rooms that no other server can name. */
  localRooms: number;
  readonly #context: Context;
  readonly #login: Login | undefined;
  #history: History;
  #replay: LongReplay | undefined;
  #reports = 0;
  #reported: Reported | undefined;
  /** The rooms that were joined or left since the last report. */
  #toggled: Room[] = [];
  #newSiblings: Sibling[] | undefined;
  /** `size` is final, so that a user at the limit does not cause a large report with each change. */
  #finalFailure: UnrecoveredReason | undefined;

  constructor(context: Context, socket: Socket, login: Login | undefined, before: Continuation | undefined) {
    this.#context = context;
    this.socket = socket;
    this.#login = login;
    if (!login) this.refuse('auth');
    this.turn = before?.turn ?? 1;
    this.#replay = before?.replay;
    this.localRooms = socket.rooms.size - roomsOf(socket).length;
    // A client keeps the offset of its previous session until the first event.
    const { offset } = socket.handshake.auth;
    const start = before?.start ?? { key: keyOf(typeof offset === 'string' ? offset : '') };
    this.#history = { start, past: before?.past ?? [], open: { server: context.progress.name, from: context.progress.position } };
    this.advance();
  }

  /** Whether `socket.data` or the failure differs from the last report. No event announces these changes. */
  get isStale(): boolean {
    if (this.#finalFailure) return false;
    const data = snapshotOf(peekAtData(this.socket));
    return !isSameSnapshot(data, this.#reported?.data) || this.#failure(data) !== this.#reported?.failure;
  }

  /** See `starts.ts`. */
  get mayBeStarting(): boolean {
    return this.starting.mayRun(this.ended?.atMs);
  }

  /** From now on, the user cannot recover. */
  refuse(reason: UnrecoveredReason): void {
    this.#finalFailure = reason;
  }

  addSibling(sibling: Sibling): void {
    (this.#newSiblings ??= []).push(sibling);
  }

  /** Begins a new interval. */
  advance(): void {
    const { progress, keptMs } = this.#context;
    if (this.last !== undefined) this.#notePending();
    advance(this.#history, { server: progress.name, from: progress.position }, this.last, Date.now(), keptMs);
    this.last = undefined;
    if (this.#replay && !this.#history.past.some(({ wasAway }) => wasAway)) this.#replay = undefined;
  }

  /** Called when the user joins or leaves a room. */
  toggle(room: Room): void {
    // The listener may only be tidying up, and the user would recover deaf.
    if (this.isDisconnecting) {
      this.#finalFailure = 'changed';
      this.changedWhileDisconnecting ??= callerOf(this.#context.adapter.emit);
    }
    if (this.#finalFailure) return;
    this.advance();
    this.#history.past.at(-1)?.changed.push(room);
    this.#toggled.push(room);
  }

  /** Called when the broker has confirmed a pending room. */
  confirm(room: Room): void {
    if (this.ended) this.#history.open.confirmedAt = this.#context.progress.position;
    else this.advance();
    this.pending.delete(room);
  }

  /** Called when the connection has broken. */
  end(): void {
    this.ended = {
      rooms: roomsOf(this.socket),
      data: snapshotOf(peekAtData(this.socket)),
      original: peekAtData(this.socket),
      hadFinished: this.starting.state === 'finished',
      atMs: performance.now(),
    };
    this.advance();
    this.#notePending();
    this.#history.open.isAbsence = true;
  }

  /** From now on, only a client with all events that were sent so far can recover. */
  forgetPast(): void {
    this.advance();
    const { start, past, open } = this.#history;
    this.#history = { start: { key: past.at(-1)?.last ?? start.key, position: open.from }, past: [], open };
  }

  /** The next report is whole, with an interval from now on: a keeper that has just begun knows nothing of earlier positions. */
  renew(): void {
    this.advance();
    this.#reported = undefined;
  }

  /** What the keepers lack, if anything. */
  report(): StoredSession | Change | undefined {
    const data = this.#finalFailure ? undefined : this.ended ? this.ended.data : snapshotOf(peekAtData(this.socket));
    const failure = this.#failure(data);
    const [toggled, siblings] = [this.#toggled, this.#newSiblings];
    const last = this.ended ? undefined : this.#reported;
    this.#toggled = [];
    this.#newSiblings = undefined;
    if (failure) return failure === last?.failure && !Siblings.of(this.socket.conn).areSeveral ? undefined : this.#refusal(data, failure);
    if (!this.ended) this.#notePending();
    this.#reports += 1;
    // A keeper of 0.4.0 would not take other extras from a change.
    if (last && !last.failure && data!.extras === last.data?.extras) {
      const change = this.#changeSince(last, toggled, siblings, data!);
      if (this.#remember(data, undefined, last.bytesLeft - sizeOf(change)).bytesLeft >= 0) return change;
    }
    const whole = this.#whole(data!);
    const [{ bytesLeft }, extrasBytes] = [this.#remember(data, undefined, sizeOf(whole)), sizeOf(data!.extras)];
    if (bytesLeft - extrasBytes <= SESSION_BYTES_MAX && extrasBytes <= EXTRAS_BYTES_MAX) return whole;
    this.#finalFailure = 'size';
    return this.#refusal(undefined, 'size');
  }

  #failure(data: Snapshot | undefined): UnrecoveredReason | undefined {
    if (this.#finalFailure) return this.#finalFailure;
    if (data === undefined) {
      this.#context.wire.report(
        'data',
        `socket ${this.socket.id} cannot recover, because JSON cannot express its data; remove cycles and BigInts from socket.data`,
      );
      return 'data';
    }
    if (this.localRooms > 0) {
      this.#context.wire.report(
        'room',
        `socket ${this.socket.id} cannot recover, because it is in a room that is no string or number; join String(id)`,
      );
      return 'data';
    }
    if (!(this.ended?.hadFinished ?? this.starting.state === 'finished')) return 'unfinished';
    return this.#context.progress.isValid ? undefined : 'gap';
  }

  #refusal(data: Snapshot | undefined, failure: UnrecoveredReason): StoredSession {
    this.#remember(data, failure, 0);
    const stay = { server: this.#context.wire.uid, turn: this.turn, history: '', failure };
    const isListed = Siblings.of(this.socket.conn).areSeveral && (this.ended?.rooms.length ?? this.socket.rooms.size) <= REFUSAL_ROOMS_MAX;
    const rooms = isListed ? (this.ended?.rooms ?? roomsOf(this.socket)) : [];
    return this.#stored(sizeOf(rooms) <= REFUSAL_ROOMS_BYTES_MAX ? rooms : [], {}, stay);
  }

  #stored(rooms: Room[], data: unknown, stay: StoredSession['stay']): StoredSession {
    const { id: sid, pid, conn } = this.socket;
    const [session, siblings] = [{ sid, pid: pid!, rooms, data, stay }, Siblings.of(conn).besides(pid!)];
    return siblings ? { ...session, [this.ended ? 'siblings' : 'liveSiblings']: siblings } : session;
  }

  #whole(data: Snapshot): StoredSession {
    const { socket, turn, ended } = this;
    // A join and a leave of one room cancel each other.
    for (const interval of this.#history.past) interval.changed = difference([], interval.changed);
    const stay = {
      server: this.#context.wire.uid,
      turn,
      history: JSON.stringify(this.#history),
      report: this.#reports,
      login: this.#login,
      replay: this.#replay,
      extras: data.extras,
      lacksData: (data.extras !== undefined && hasCollection(ended ? ended.original : peekAtData(socket))) || undefined,
      mayBeUnfinished: (!ended && this.starting.areOpaque) || undefined,
    };
    return this.#stored(ended?.rooms ?? roomsOf(socket), jsonIn(data), stay);
  }

  #changeSince(last: Reported, rooms: Room[], siblings: Sibling[] | undefined, data: Snapshot): Change {
    const { start, past, open } = this.#history;
    const kept = past.indexOf(last.interval!) + 1;
    const added = past.slice(kept).map((interval) => ({ ...interval, changed: [...interval.changed] }));
    return {
      pid: this.socket.pid!,
      turn: this.turn,
      report: this.#reports,
      rooms,
      data: data.json === last.data?.json ? undefined : [jsonIn(data)],
      siblings,
      start,
      past: { kept, changed: past[kept - 1]?.changed.slice(last.changed) ?? [], added },
      open: { ...open },
    };
  }

  #remember(data: Snapshot | undefined, failure: UnrecoveredReason | undefined, bytesLeft: number): Reported {
    const interval = this.#history.past.at(-1);
    return (this.#reported = { data, failure, interval, changed: interval?.changed.length ?? 0, bytesLeft });
  }

  /** Only for intervals that are kept: a user who joins a thousand rooms at once has as many intervals. */
  #notePending(): void {
    if (this.pending.size > 0) this.#history.open.pending = [...this.pending];
  }
}

export function roomsOf(socket: Socket): Room[] {
  return [...socket.rooms].filter(isPortable);
}
