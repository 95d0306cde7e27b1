// Clients that return to this server. A keeper provides their events up to a mark of this server, and this server those after it.

import { setTimeout as pause } from 'node:timers/promises';
import type { Room, Session, SocketId } from 'socket.io-adapter';
import { resultWithin } from '../../deadline.js';
import { decodeFrame } from '../frames.js';
import type { OwnSessions, Socket } from '../own-sessions.js';
import { type Answer, LateError } from '../peers.js';
import { placeOfText } from '../recent.js';
import { type Broadcast, RESTORE, type Restored } from '../recovery.js';
import type { Message } from '../wire.js';
import type { Calls } from './calls.js';
import type { Keepers } from './keepers.js';
import { type Mark, isOffset } from './offsets.js';
import type { Refusal, RequestOf, ResultOf } from './protocol.js';
import type { Parts } from './recovery.js';

/** Limits for the attempts to restore a session, and the pause between them. The client waits meanwhile, and then starts a new session. */
const ATTEMPTS_MAX = 20;
const RESTORE_MS_MAX = 20_000;
const ATTEMPT_PAUSE_MS = 50;
/** Timeout for static servers, and for the subscriptions of a client's rooms. */
const STEP_MS_MAX = 5_000;
/** Clients send the private id. Those of Socket.IO have 20 characters. */
const PID_CHARS_MAX = 100;
/** Maximum number of events that wait for a client while the application's middleware runs. */
const HELD_MAX = 10_000;

interface Context extends Parts {
  own: OwnSessions;
  calls: Calls;
  keepers: Keepers;
  /** The present mark of this server. Its offset is known only with the missed events. */
  mark: () => { until: Mark; offsetAfter: (missed: Message[]) => string };
}

/** The events for a client after the mark. */
interface Held {
  rooms: Set<Room>;
  events: { id: string; data: unknown[] }[];
  isComplete: boolean;
}

export class Returns {
  readonly #context: Context;
  /** Private ids of the sessions that are being restored. */
  readonly #restoring = new Set<string>();
  readonly #held = new Set<Held>();
  /** By event, the recovered sockets that already have it: from this period of `forgetOld`, and from the one before. */
  #known = new Map<string, SocketId[]>();
  #knownBefore = new Map<string, SocketId[]>();

  constructor(context: Context) {
    this.#context = context;
  }

  get isHolding(): boolean {
    return this.#held.size > 0;
  }

  /** Called for each event. Returns the sockets that must not receive it. */
  pass(id: string, { packet: { data }, opts: { rooms, except } }: Broadcast): SocketId[] {
    for (const held of this.#held) {
      const isIn = (room: Room) => held.rooms.has(room);
      if ((rooms.length > 0 && !rooms.some(isIn)) || except.some(isIn)) continue;
      if (held.events.length < HELD_MAX) held.events.push({ id, data });
      else held.isComplete = false;
    }
    return [...(this.#known.get(id) ?? []), ...(this.#knownBefore.get(id) ?? [])];
  }

  /** Called when this server has missed messages. */
  noteGap(): void {
    for (const held of this.#held) held.isComplete = false;
  }

  forgetOld(): void {
    [this.#knownBefore, this.#known] = [this.#known, new Map()];
  }

  async restore(pid: string, offset: string): Promise<Session | undefined> {
    if (pid.length > PID_CHARS_MAX || this.#restoring.has(pid) || !(isOffset(offset) || placeOfText(offset))) return undefined;
    this.#restoring.add(pid);
    try {
      for (let [attempt, end] = [1, performance.now() + RESTORE_MS_MAX]; attempt <= ATTEMPTS_MAX && performance.now() < end; attempt += 1) {
        const found = await this.#attempt(pid, offset);
        if (found !== 'later') return found === 'unknown' ? undefined : found;
        await pause(ATTEMPT_PAUSE_MS);
      }
      return undefined;
    } finally {
      this.#restoring.delete(pid);
    }
  }

  async #attempt(pid: string, offset: string): Promise<Session | Refusal> {
    const session = await this.#askKeepers('session', { pid });
    const found = typeof session === 'string' ? session : await this.#complete({ ...session, missedPackets: [] }, offset);
    if (found !== 'unknown' || isOffset(offset) || !this.#context.members.isMixed) return found;
    // Static servers have the events from before the first keeper.
    const isEnough = ({ data }: Answer) => typeof data['found'] === 'object';
    const asked = this.#context.peers.ask(RESTORE, { pid, place: offset }, STEP_MS_MAX, isEnough);
    const answers = await asked.catch((error: unknown) => (error instanceof LateError ? error.answers : []));
    const restored = answers.find(isEnough)?.data['found'] as Restored | undefined;
    if (!restored) return answers.some(({ data }) => data['found'] === 'connected') ? 'later' : 'unknown';
    const completed = await this.#complete(restored.session, restored.until);
    return typeof completed === 'string' ? 'later' : completed;
  }

  /** Adds the events after the offset to a session, and holds later ones until its socket is connected. */
  async #complete(session: Session, offset: string): Promise<Session | Refusal> {
    const [{ routes, own, mark }, { sid, rooms }] = [this.#context, session];
    const held: Held = { rooms: new Set(rooms), events: [], isComplete: true };
    const ended = () => {
      this.#held.delete(held);
      for (const room of rooms) routes.release(room);
    };
    // Including the socket's own room: the last events of its previous server may still be on their way to this server's node.
    for (const room of rooms) routes.hold(room);
    let isExpected = false;
    try {
      // A confirmation includes a position, so this server receives every event of these rooms after its mark.
      if (
        !(await resultWithin(
          STEP_MS_MAX,
          routes.confirmed(rooms).then(() => true),
        ))
      )
        return 'later';
      const { until, offsetAfter } = mark();
      this.#held.add(held);
      const missed = await this.#askKeepers('missed', { offset, until, rooms });
      if (typeof missed === 'string') return missed;

      const messages = missed.frames.map((frame) => decodeFrame(Buffer.from(frame, 'base64')) as Message);
      // They can share one offset: Socket.IO's client handles none of them before it has all.
      const last = offsetAfter(messages);
      for (const { data } of messages) session.missedPackets.push([...(data as unknown as Broadcast).packet.data, last]);
      for (const id of missed.known) {
        if (!this.#known.has(id)) this.#known.set(id, []);
        this.#known.get(id)!.push(sid);
      }
      own.expect({ session, ended, later: (socket) => release(held, new Set(missed.known), socket) });
      isExpected = true;
      return session;
    } finally {
      if (!isExpected) ended();
    }
  }

  async #askKeepers<Name extends 'session' | 'missed'>(name: Name, request: RequestOf<Name>): Promise<ResultOf<Name>> {
    const { keepers, calls } = this.#context;
    const uids = keepers.ready();
    let refusal: Refusal = uids.length > 0 ? 'unknown' : 'later';
    for (const uid of uids) {
      // Clients return after a kill, perhaps of this keeper. The check then ends the request.
      const doubt = setTimeout(() => void keepers.check(), ATTEMPT_PAUSE_MS);
      const result = await calls.ask(uid, name, request);
      clearTimeout(doubt);
      if (typeof result !== 'string') return result;
      if (result === 'later') refusal = 'later';
    }
    return refusal;
  }
}

function release({ events, isComplete }: Held, known: Set<string>, socket: Socket): unknown[][] {
  if (isComplete) return events.filter(({ id }) => !known.has(id)).map(({ data }) => data);
  // The client returns again, and asks for the rest. It receives nothing more on this connection.
  socket.conn.close();
  return [];
}
