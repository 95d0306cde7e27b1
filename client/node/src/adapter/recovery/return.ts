// One user who returns to this server. A keeper provides their events up to a position of this server, and this server those after it.

import { setTimeout as pause } from 'node:timers/promises';
import type { Room } from 'socket.io-adapter';
import { resultWithin } from '../../deadline.js';
import { type Broadcast, EVENT_PACKET, Type, decodeMessage } from '../messages.js';
import { type Connection, type Socket, isOpen } from '../socket-io.js';
import { claim } from './claim.js';
import { type Entry, StandIn, bytesOf } from './entry.js';
import { type History, difference, keyOf } from './history.js';
import type { Keepers } from './keepers.js';
import { isKnown } from './known-events.js';
import { restoreFromOld } from './old-static.js';
import { type OwnSessions, roomsOf } from './own-sessions.js';
import { nameOf } from './position.js';
import type { Missed, Refusal } from './protocol.js';
import type { Context } from './recovery.js';
import { type Claim, type Session, turnOf } from './sessions.js';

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
  session: Session;
  missed: Missed;
  /** Takes what follows the keeper's answer. */
  standIn: StandIn;
  /** The events from an old server, which come first. */
  earlier: unknown[][];
}

export class Return {
  readonly pid: string;
  readonly connection: Connection | undefined;
  found: Found | undefined;
  /** While the middleware runs. */
  socket: Socket | undefined;
  readonly #context: Context;
  readonly #keepers: Keepers;
  /** The rooms that the user may have. This server subscribes to them. */
  readonly #rooms = new Set<Room>();
  /** While a keeper answers. */
  #held: Entry[] | undefined;
  #heldBytes = 0;
  #hasEnded = false;

  constructor(context: Context, keepers: Keepers, pid: string, connection: Connection | undefined) {
    this.#context = context;
    this.#keepers = keepers;
    this.pid = pid;
    this.connection = connection;
  }

  get isWanted(): boolean {
    return !this.#hasEnded && (!this.connection || isOpen(this.connection));
  }

  get isHolding(): boolean {
    return this.#held !== undefined || this.found !== undefined;
  }

  /** Sets `found` if the user can recover. */
  async find(offset: string): Promise<void> {
    const [request, startMs] = [{ pid: this.pid, released: [], silent: [] }, performance.now()];
    const hasTime = () => performance.now() - startMs < (this.#context.wire.isConnected ? RESTORE_MS_MAX : OFFLINE_MS_MAX);
    for (let attempt = 1; hasTime() && this.isWanted; attempt += 1) {
      if ((await this.#attempt(request, offset)) !== 'later') return;
      await pause(attempt * PAUSE_MS);
    }
  }

  /** Called for each event and command. Returns false if too much is waiting. */
  hold(entry: Entry): boolean {
    const { rooms, command } = entry;
    if (!this.isHolding || (rooms.length > 0 && !rooms.some((room) => this.#rooms.has(room)))) return true;
    if (command?.type === Type.Join) this.#subscribe(command.rooms);
    if (!this.found) this.#held!.push(entry);
    else if (command || !isKnown(this.found.missed.known, entry.server, entry.number)) this.found.standIn.take(entry);
    return (this.#heldBytes += bytesOf(entry)) <= HELD_BYTES_MAX;
  }

  /** Sends the missed events to the accepted socket, and begins its session. */
  complete(socket: Socket, own: OwnSessions): void {
    const [{ session, missed, standIn, earlier }, { progress }, at] = [this.found!, this.#context, Date.now()];
    const frames = [...missed.frames, ...standIn.events.map(({ frame }) => frame)];
    const messages = frames.map((frame) => decodeMessage(Buffer.from(frame, 'base64')));
    for (const { uid, number } of messages) if (number !== undefined) progress.senders.notePast(nameOf(uid), number, at);
    const events = [...earlier, ...messages.map(({ data }) => (data as Broadcast).packet.data)];
    const { start, past, open } = missed.history;
    if (events.length > 0) {
      // They can share one offset: Socket.IO's client handles none of them before it has all.
      const offset = progress.offset();
      for (const data of events) socket.packet({ type: EVENT_PACKET, data: [...data, offset] });
      const changed = difference(session.rooms, roomsOf(socket));
      past.push({ ...open, until: progress.position, last: keyOf(offset), changed, wasAway: true, at });
    }
    own.begin(socket, turnOf(session) + 1, { start, past: past.map((span) => ({ ...span, at })) });
    for (const room of difference(missed.rooms, standIn.rooms)) {
      if (standIn.rooms.has(room)) socket.join([room]);
      else socket.leave(room);
    }
  }

  end(): void {
    this.#hasEnded = true;
    for (const room of this.#rooms) this.#context.routes?.release(room);
    this.#rooms.clear();
  }

  async #attempt(request: Claim, offset: string): Promise<Refusal | undefined> {
    const { progress, members, peers, wire } = this.#context;
    if (!progress.isValid) return this.#keepers.role.isRetired ? 'unknown' : 'later';
    const session = await claim(this.#context, this.#keepers, request, () => this.isWanted);
    const refusal = typeof session === 'string' ? session : await this.#replay(session, offset);
    // The keeper that has the session, or its events, may just be reconnecting.
    if (refusal === 'unknown' && wire.isInFailover) return 'later';
    if (refusal !== 'unknown' || !members.hasOldStatic || (session as Session).stay) return refusal;

    const restored = await restoreFromOld(peers, this.pid, offset);
    if (typeof restored === 'string') return restored;
    const { missedPackets, ...old } = restored.session;
    if (await this.#replay({ ...old, stay: undefined }, restored.until)) return 'later';
    this.found!.earlier = missedPackets.map((data) => data.slice(0, -1));
    if (missedPackets.length === 0) this.found!.missed.history.start.key = keyOf(offset);
    return undefined;
  }

  async #replay(session: Session, offset: string): Promise<Refusal | undefined> {
    const [{ routes, progress, calls, wire }, { rooms, stay }] = [this.#context, session];
    if (stay?.history === '') return 'ended';
    const history: History = stay ? JSON.parse(stay.history) : { start: { key: '' }, past: [], open: { server: '' } };
    // Including the socket's own room: the last events of its previous server may still be on their way to this server's node.
    this.#subscribe(rooms);
    // A confirmation includes a position, so this server receives every event of these rooms after `until`.
    if (routes) await resultWithin(SUBSCRIBE_MS_MAX, routes.confirmed(this.#rooms));
    if (!this.isWanted || !progress.isValid) return 'later';
    const heard = new Set([...this.#rooms].filter((room) => !routes?.pending(room)));
    const held: Entry[] = (this.#held = []);
    this.#heldBytes = 0;

    const keepers = this.#keepers.ready().sort((a, b) => Number(b === wire.uid) - Number(a === wire.uid));
    const request = { offset, rooms, history, until: progress.position };
    const missed = await calls.askAny(keepers, 'replay', request, () => void this.#keepers.check());
    this.#held = undefined;
    if (typeof missed === 'string') return missed;
    // A command has added rooms.
    this.#subscribe(missed.rooms);
    if (!missed.rooms.every((room) => heard.has(room))) return 'later';

    this.found = { session, missed, standIn: new StandIn(progress.name, missed.rooms), earlier: [] };
    this.#heldBytes = 0;
    for (const entry of held) this.hold(entry);
    return undefined;
  }

  #subscribe(rooms: readonly Room[]): void {
    for (const room of rooms) {
      if (this.#hasEnded || this.#rooms.has(room)) continue;
      this.#rooms.add(room);
      this.#context.routes?.hold(room);
    }
  }
}
