// One user who returns to this server. A keeper provides their events up to a position of this server, and this server those after it.

import { setTimeout as pause } from 'node:timers/promises';
import type { Room } from 'socket.io-adapter';
import { resultWithin } from '../../deadline.js';
import type { UnrecoveredReason } from '../../unrecovered.js';
import { EVENT_PACKET, Type } from '../messages.js';
import { isPrivate } from '../routes.js';
import { type Connection, type Socket, connectEarly, isOpen, pollInParts } from '../socket-io.js';
import { argumentsOf } from './body.js';
import { claim } from './claim.js';
import type { Context } from './context.js';
import { type Entry, type MissedEvent, AbsentUser, bytesOf } from './entry.js';
import { type History, difference, endOf, keyOf } from './history.js';
import type { Keepers } from './keepers.js';
import { isKnown } from './known-events.js';
import type { Login } from './login.js';
import { type LongReplay, Resumption, offsetIn } from './long-replay.js';
import { type OwnSession, roomsOf } from './own-session.js';
import type { OwnSessions } from './own-sessions.js';
import { type Missed, type Refusal, isOfOneKeeper } from './protocol.js';
import { type StoredSession, siblingsOf } from './session.js';
import type { Claim } from './sessions.js';
import { takeTurn } from './turns.js';

/** Limits for the attempts to restore a session, with and without a broker. The client waits meanwhile, and then starts a new session. */
const RESTORE_MS_MAX = 20_000;
const OFFLINE_MS_MAX = 4_000;
/** The pause grows by this with each attempt. */
const PAUSE_MS = 20;
/** Timeout for the subscriptions of the user's rooms. */
const SUBSCRIBE_MS_MAX = 5_000;
/** Limit for what waits for a user while a keeper answers and the middleware runs. Users share these entries. */
const HELD_BYTES_MAX = 16 * 1024 * 1024;

interface Found {
  session: StoredSession;
  missed: Missed;
  resumption: Resumption;
  /** Takes what follows the keeper's answer. */
  absent: AbsentUser;
}

export class Return {
  readonly pid: string;
  readonly connection: Connection | undefined;
  found: Found | undefined;
  /** While the middleware runs. */
  socket: Socket | undefined;
  readonly #context: Context;
  readonly #keepers: Keepers;
  /** The users for whom events are held. This one is among them from its request for a replay on. */
  readonly #holding: Set<Return>;
  /** The rooms that the user may have, and those of them to which this server subscribes for the user. */
  readonly #rooms = new Set<Room>();
  readonly #subscribed: Room[] = [];
  /** While a keeper answers. */
  #held: Entry[] | undefined;
  #heldBytes = 0;
  #hasEnded = false;

  constructor(context: Context, keepers: Keepers, holding: Set<Return>, pid: string, connection: Connection | undefined) {
    this.#context = context;
    this.#keepers = keepers;
    this.#holding = holding;
    this.pid = pid;
    this.connection = connection;
  }

  get isWanted(): boolean {
    return !this.#hasEnded && (!this.connection || isOpen(this.connection));
  }

  /** Sets `found`, or returns why the user cannot recover. */
  async find(offset: string): Promise<UnrecoveredReason | undefined> {
    const request = { pid: this.pid, released: [], silent: [] };
    const startMs = performance.now();
    const hasTime = () => performance.now() - startMs < (this.#context.wire.isConnected ? RESTORE_MS_MAX : OFFLINE_MS_MAX);
    for (let attempt = 1; hasTime() && this.isWanted; attempt += 1) {
      const refusal = await this.#attempt(request, offset);
      if (refusal !== 'later') return refusal;
      await pause(attempt * PAUSE_MS);
    }
    return 'timeout';
  }

  /** Called for each event and command. Returns false if too much is waiting. */
  hold(entry: Entry): boolean {
    const { rooms, command } = entry;
    if (rooms.length > 0 && !rooms.some((room) => this.#rooms.has(room))) return true;
    if (command?.type === Type.Join) this.#subscribe(command.rooms);
    if (!this.found) this.#held!.push(entry);
    else if (command || !isKnown(this.found.missed.known, entry.server, entry.number)) this.found.absent.take(entry);
    return (this.#heldBytes += bytesOf(entry)) <= HELD_BYTES_MAX;
  }

  /** Sends the missed events to the accepted socket, and begins its session. */
  complete(socket: Socket, login: Login, own: OwnSessions): OwnSession {
    const { session, missed, absent } = this.found!;
    const { start, past } = missed.history;
    const at = Date.now();
    const replay = this.#sendMissed(socket, at);
    for (const interval of past) interval.at = at;
    const begun = own.begin(socket, login, { turn: session.stay.turn + 1, replay, start, past, siblings: siblingsOf(session) });
    for (const room of difference(missed.rooms, [...absent.rooms])) {
      if (absent.rooms.has(room)) socket.join([room]);
      else socket.leave(room);
    }
    return begun;
  }

  /** Also notes them in the history, because they may not arrive. */
  #sendMissed(socket: Socket, at: number): LongReplay | undefined {
    const { session, missed, resumption, absent } = this.found!;
    const { progress } = this.#context;
    const all = missed.events.concat(absent.events);
    for (const { server, number } of all) if (number !== undefined) progress.senders.notePast(server, number, at);
    const lacking = resumption.lacking(all);
    const replay = resumption.plan(lacking);
    if (lacking.length === 0) return replay;
    const offset = progress.offset();
    send(socket, lacking, offset, replay);
    const interval = endOf(missed.history.open, progress.position, offset, at, true);
    interval.changed = difference(session.rooms, roomsOf(socket));
    missed.history.past.push(interval);
    return replay;
  }

  end(): void {
    this.#hasEnded = true;
    this.#holding.delete(this);
    for (const room of this.#subscribed.splice(0)) this.#context.routes?.release(room);
    this.#rooms.clear();
  }

  async #attempt(request: Claim, offset: string): Promise<Refusal | undefined> {
    const { progress, wire } = this.#context;
    await takeTurn();
    if (!progress.isValid) return this.#keepers.role.isRetired ? 'unknown' : 'later';
    const session = await claim(this.#context, this.#keepers, request, () => this.isWanted);
    const refusal = typeof session === 'string' ? session : await this.#replay(session, offset);
    // The keeper that has the session, or its events, may just be reconnecting.
    return isOfOneKeeper(refusal) && wire.isInFailover ? 'later' : refusal;
  }

  async #replay(session: StoredSession, presented: string): Promise<Refusal | undefined> {
    const { routes, progress, calls, wire } = this.#context;
    const { rooms, stay } = session;
    if (stay.history === '') return stay.failure ?? 'gap';
    const history: History = JSON.parse(stay.history);
    const resumption = new Resumption(presented, stay.replay);
    // The user's server was killed before they had a room or an event. Socket.IO's adapters recover nobody without an event.
    if (stay.mayBeUnfinished && isUnused(session, history, presented)) return 'unfinished';
    // Only the previous server has used the channel of the socket's own room. Unless it has reported the end, more may be on its way.
    if (history.open.isAbsence && !wire.isInFailover && isPrivate(session.sid, session.sid)) this.#rooms.add(session.sid);
    this.#subscribe(rooms);
    // A confirmation includes a position, so this server receives every event of these rooms after `until`.
    const pending = this.#subscribed.filter((room) => routes?.pending(room));
    if (pending.length > 0) await resultWithin(SUBSCRIBE_MS_MAX, routes!.confirmed(pending));
    await takeTurn();
    if (!this.isWanted || !progress.isValid) return 'later';
    const heard = new Set(this.#rooms);
    for (const room of pending) if (routes!.pending(room)) heard.delete(room);
    const held: Entry[] = (this.#held = []);
    this.#holding.add(this);
    this.#heldBytes = 0;

    const keepers = this.#keepers.nearest();
    const request = { offset: resumption.offset, rooms, history, until: progress.position };
    const missed = await calls.askAny(keepers, 'replay', request);
    if (keepers[0] !== wire.uid) await takeTurn();
    this.#held = undefined;
    this.#holding.delete(this);
    if (!this.isWanted) return 'later';
    if (typeof missed === 'string') return missed;
    // A command has added rooms.
    this.#subscribe(missed.rooms);
    if (!missed.rooms.every((room) => heard.has(room))) return 'later';

    this.#holding.add(this);
    this.found = { session, missed, resumption, absent: new AbsentUser(progress.name, missed.rooms) };
    this.#heldBytes = 0;
    for (const entry of held) this.hold(entry);
    return undefined;
  }

  #subscribe(rooms: readonly Room[]): void {
    for (const room of rooms) {
      if (this.#hasEnded || this.#rooms.has(room)) continue;
      this.#rooms.add(room);
      this.#subscribed.push(room);
      this.#context.routes?.hold(room);
    }
  }
}

function send(socket: Socket, events: readonly MissedEvent[], offset: string, replay: LongReplay | undefined): void {
  if (replay) {
    connectEarly(socket);
    pollInParts(socket.conn);
  }
  events.forEach(({ body }, index) => {
    const remaining = events.length - 1 - index;
    socket.packet({ type: EVENT_PACKET, data: argumentsOf(body).concat(replay && remaining > 0 ? offsetIn(replay, remaining) : offset) });
  });
}

function isUnused({ sid, rooms }: StoredSession, { start, past }: History, offset: string): boolean {
  const hadEvent = keyOf(offset) !== start.key || past.length > 0 || start.position !== undefined;
  return !hadEvent && rooms.every((room) => room === sid);
}
