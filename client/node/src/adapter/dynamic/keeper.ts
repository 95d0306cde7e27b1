// The state of a keeper, and its answers: all sessions, the recent events of all rooms, and the bases of offsets.

import { setTimeout as pause } from 'node:timers/promises';
import { MessageType } from 'socket.io-adapter';
import { SESSIONS } from '../own-sessions.js';
import { type Place, RecentEvents, placeOfText } from '../recent.js';
import { type Broadcast, nameOf } from '../recovery.js';
import { Sessions } from '../sessions.js';
import type { Message, Wire } from '../wire.js';
import { Archive, type Extent, type KeptEvent, type Stamp, idOf } from './archive.js';
import { type Cut, type Mark, cutOf, markOf } from './offsets.js';
import { BASE, type Item, type RequestOf, type ResultOf, type Service } from './protocol.js';
import { refreshPosition } from './refresh.js';

/** A server announces about one base a minute. */
const BASES_MAX = 20_000;
/** Limits for one message, well below the 8 MiB that may wait for a subscriber. */
const MISSED_BYTES_MAX = 4 * 1024 * 1024;
const PAGE_BYTES = 1024 * 1024;
/** How many of a client's last events are protected against a late copy. Copies follow their original within moments. */
const KNOWN_MAX = 100;
/** Number of looks at the position while this server's node lags behind another one, and the pause between them. */
const LOOKS_MAX = 5;
const LOOK_MS = 10;
/** A copy for a new keeper is dropped after this time. */
export const COPY_MS_MAX = 20_000;

/** The events that a client has received. `place` contains those that may not have reached the broker yet. */
interface Received {
  has: (event: KeptEvent) => boolean;
  place: Place;
}

export class Keeper implements Service {
  readonly #wire: Wire;
  readonly #archive: Archive;
  readonly #sessions: Sessions;
  readonly #bases = new Map<string, Mark>();
  /** The ids of events, for clients with the place of a static server. */
  readonly #recent: RecentEvents;
  readonly #copies = new Map<string, { extent: Extent; items: Item[]; since: number }>();

  constructor(wire: Wire, keptMs: number, extent: Extent, items: readonly Item[]) {
    this.#wire = wire;
    this.#archive = new Archive(keptMs, extent);
    this.#sessions = new Sessions(keptMs);
    this.#recent = new RecentEvents(keptMs);
    const now = Date.now();
    for (const item of items.map((relative) => shifted(relative, now))) {
      if ('event' in item) this.#add(item.event);
      else if ('known' in item) this.#sessions.set(item.known.owner, item.known.session, item.known.endedAt);
      else this.#bases.set(item.id, item.base);
    }
  }

  take({ uid, type, number, data = {} }: Message, payload: Buffer, stamp: Stamp): void {
    const at = Date.now();
    if (type === MessageType.BROADCAST && number !== undefined) {
      const { rooms, except } = (data as unknown as Broadcast).opts;
      this.#add({ server: nameOf(uid), number, stamps: [stamp], rooms, except, frame: payload.toString('base64'), at });
    } else if (type === SESSIONS) {
      this.#sessions.update(uid, data, at);
    } else if (type === BASE) {
      this.#bases.set(data['id'] as string, data['base'] as Mark);
      if (this.#bases.size > BASES_MAX) this.#bases.delete(this.#bases.keys().next().value!);
    } else if (type === MessageType.HEARTBEAT || type === MessageType.INITIAL_HEARTBEAT) {
      if (typeof data['events'] === 'number') this.#recent.introduce(nameOf(uid), data['events']);
      this.#recent.notePlace(placeOfText(String(data['place'])) ?? new Map(), at);
    }
  }

  notePosition(cut: Cut): void {
    this.#archive.notePosition(cut);
  }

  serverEnded(uid: string): void {
    this.#sessions.endAllOf(uid, Date.now());
    this.#recent.end(nameOf(uid), Date.now());
  }

  /** Removes what has expired. A copy can contain sessions of servers that ended before this one knew them. */
  clean(isMember: (uid: string) => boolean): void {
    for (const uid of new Set(this.#sessions.all().map(({ owner }) => owner))) if (!isMember(uid)) this.serverEnded(uid);
    this.#sessions.forgetOld(Date.now());
    for (const [uid, { since }] of this.#copies) if (Date.now() - since > COPY_MS_MAX) this.#copies.delete(uid);
  }

  async session({ pid }: RequestOf<'session'>): Promise<ResultOf<'session'>> {
    const known = this.#sessions.get(pid, Date.now());
    if (!known) return 'unknown';
    // While a client is connected, its server keeps the session, unless the server has died.
    const isConnected = known.endedAt === undefined && (await this.#wire.listeners([known.owner])).of(known.owner) > 0;
    return isConnected || this.#sessions.get(pid, Date.now()) !== known ? 'later' : known.session;
  }

  async missed({ offset, until, rooms }: RequestOf<'missed'>): Promise<ResultOf<'missed'>> {
    if (!(await this.#reach(until))) return 'later';
    const mark = markOf(offset, this.#bases);
    if (mark && !(await this.#reach(mark))) return 'later';
    const received = mark ? this.#receivedAt(mark) : this.#receivedAtPlace(offset, rooms);
    if (!received) return 'unknown';
    const passed: KeptEvent[] = [];
    for (const event of this.#archive.for(rooms)) {
      if (this.#archive.isBefore(event, until)) passed.push(event);
      // The new server lags behind the client, and would deliver this event again.
      else if (received.has(event)) return 'later';
    }
    const frames = passed.filter((event) => !received.has(event)).map(({ frame }) => frame);
    if (frames.reduce((bytes, { length }) => bytes + length, 0) > MISSED_BYTES_MAX) return 'unknown';
    return { frames, known: [...passed.slice(-KNOWN_MAX).map(idOf), ...this.#onTheirWay(received.place)] };
  }

  async page({ since, index }: RequestOf<'page'>, uid: string): Promise<ResultOf<'page'>> {
    if (index === 0) {
      if (!(await this.#reach(since))) return 'later';
      const events = this.#archive.all().map((event) => ({ event }));
      const items = [
        ...events,
        ...this.#sessions.all().map((known) => ({ known })),
        ...[...this.#bases].map(([id, base]) => ({ id, base })),
      ];
      this.#copies.set(uid, { extent: this.#archive.extent, items, since: Date.now() });
    }
    const copy = this.#copies.get(uid);
    if (!copy) return 'unknown';
    let end = index;
    for (let bytes = 0; bytes < PAGE_BYTES && end < copy.items.length; end += 1) {
      const item = copy.items[end]!;
      bytes += ('event' in item ? item.event.frame : JSON.stringify(item)).length;
    }
    const isLast = end === copy.items.length;
    if (isLast) this.#copies.delete(uid);
    return { extent: copy.extent, items: copy.items.slice(index, end).map((item) => shifted(item, -copy.since)), isLast };
  }

  #add(event: KeptEvent): void {
    const { server, number, rooms, except, at } = event;
    this.#archive.add(event);
    this.#recent.add({ server, number, rooms, except, at, data: [idOf(event)] });
  }

  /** Undefined if later events may be missing here. */
  #receivedAt(mark: Mark): Received | undefined {
    if (!this.#archive.isCompleteAfter(mark)) return undefined;
    return { has: (event) => this.#archive.isBefore(event, mark), place: new Map([[mark.server, mark.events]]) };
  }

  #receivedAtPlace(text: string, rooms: readonly string[]): Received | undefined {
    const place = placeOfText(text);
    if (!place || !this.#recent.since(place, rooms, Date.now())?.every(([id]) => this.#archive.has(id as string))) return undefined;
    return { has: ({ server, number }) => number <= (place.get(server) ?? 0), place };
  }

  /** The ids of events up to a place that have not arrived here. */
  #onTheirWay(place: Place): string[] {
    const [arrived, ids] = [this.#recent.place(Date.now()), [] as string[]];
    for (const [server, last] of place) {
      for (let number = last; number > (arrived.get(server) ?? 0) && ids.length < KNOWN_MAX; number -= 1)
        ids.push(idOf({ server, number }));
    }
    return ids;
  }

  /** Waits until all messages up to a cut have arrived. Returns false if this server is too far behind. */
  async #reach(cut: Cut): Promise<boolean> {
    for (let look = 0; !this.#archive.hasReached(cutOf(this.#wire.clients.sub.position), cut); look += 1) {
      if (look === LOOKS_MAX) return false;
      if (look > 1) await pause(LOOK_MS);
      await refreshPosition(this.#wire);
    }
    return true;
  }
}

function shifted(item: Item, byMs: number): Item {
  if ('event' in item) return { event: { ...item.event, at: item.event.at + byMs } };
  if ('known' in item && item.known.endedAt !== undefined) return { known: { ...item.known, endedAt: item.known.endedAt + byMs } };
  return item;
}
