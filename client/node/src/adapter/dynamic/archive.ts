// The recent events of all rooms, with their numbers at the broker. Pure.

import type { Room } from 'socket.io-adapter';
import { Queue } from '../../queue.js';
import type { Cut, Mark } from './offsets.js';

/** About 80,000 short events. */
const BYTES_MAX = 64 * 1024 * 1024;
/** Estimated memory of an event besides its frame, and of each room that it names. */
const EVENT_BYTES = 400;
const ROOM_BYTES = 150;
/** Each start of a broker node is an origin. A position has at most half as many. */
const ORIGINS_MAX = 2_048;
/** The key of events without rooms. */
const EVERYBODY = Symbol('everybody');

export type Stamp = [origin: string, number: number];

export interface KeptEvent {
  server: string;
  number: number;
  /** More than one if the server has sent the event again through another node. */
  stamps: Stamp[];
  rooms: Room[];
  except: Room[];
  /** The message in Base64. A Buffer would keep its whole network packet in memory. */
  frame: string;
  /** Time of arrival in milliseconds. */
  at: number;
}

/** What another archive needs besides the events. */
export interface Extent {
  floor: Stamp[];
  firstEpochs: [origin: string, epoch: number][];
}

export function idOf({ server, number }: Pick<KeptEvent, 'server' | 'number'>): string {
  return `${server}.${number}`;
}

export class Archive {
  readonly #keptMs: number;
  readonly #queue = new Queue<KeptEvent>();
  readonly #byId = new Map<string, KeptEvent>();
  /** The events of each room, with their order of arrival. */
  readonly #byRoom = new Map<Room | symbol, Map<KeptEvent, number>>();
  /** For each origin, the last message that may be missing here. */
  readonly #floor: Map<string, number>;
  /** The view in which each origin appeared. The next position provides it for new origins. */
  readonly #firstEpochs: Map<string, number>;
  readonly #newOrigins = new Set<string>();
  #arrivals = 0;
  #bytes = 0;

  constructor(keptMs: number, { floor, firstEpochs }: Extent) {
    this.#keptMs = keptMs;
    this.#floor = new Map(floor);
    this.#firstEpochs = new Map(firstEpochs);
  }

  get extent(): Extent {
    return { floor: [...this.#floor], firstEpochs: [...this.#firstEpochs] };
  }

  /** All events, the oldest first. */
  all(): KeptEvent[] {
    return [...this.#byId.values()];
  }

  has(id: string): boolean {
    return this.#byId.has(id);
  }

  /** Called for each position that the broker sends. */
  notePosition({ epoch, last }: Cut): void {
    for (const origin of [...this.#newOrigins, ...Object.keys(last)])
      if (!this.#firstEpochs.has(origin)) this.#firstEpochs.set(origin, epoch);
    this.#newOrigins.clear();
    for (const origin of this.#firstEpochs.keys()) {
      if (this.#firstEpochs.size <= ORIGINS_MAX) break;
      if (origin in last) continue;
      this.#firstEpochs.delete(origin);
      this.#floor.delete(origin);
    }
  }

  add(event: KeptEvent): void {
    for (const [origin] of event.stamps) if (!this.#firstEpochs.has(origin)) this.#newOrigins.add(origin);
    const id = idOf(event);
    const first = this.#byId.get(id);
    if (first) return void first.stamps.push(...event.stamps);
    this.#byId.set(id, event);
    this.#queue.push(event);
    this.#arrivals += 1;
    for (const key of keysOf(event)) this.#byRoom.set(key, (this.#byRoom.get(key) ?? new Map()).set(event, this.#arrivals));
    this.#bytes += bytesOf(event);
    while (this.#bytes > BYTES_MAX || event.at - (this.#queue.peek() ?? event).at > this.#keptMs) this.#dropOldest();
  }

  /** The events for a client in these rooms, in order. */
  for(rooms: readonly Room[]): KeptEvent[] {
    const own = new Set(rooms);
    const found = new Map([EVERYBODY, ...rooms].flatMap((key) => [...(this.#byRoom.get(key) ?? [])]));
    return [...found]
      .sort(([, a], [, b]) => a - b)
      .map(([event]) => event)
      .filter(({ except }) => !except.some((room) => own.has(room)));
  }

  /** Whether the server had passed the event at this mark. */
  isBefore(event: KeptEvent, mark: Mark): boolean {
    return event.server === mark.server ? event.number <= mark.events : event.stamps.some((stamp) => this.#covers(mark, stamp));
  }

  /** Whether no event after the cut was dropped, or sent before the archive began. */
  isCompleteAfter(cut: Cut): boolean {
    return [...this.#floor].every((stamp) => this.#covers(cut, stamp));
  }

  /** Whether `own` contains every message that `other` contains. */
  hasReached(own: Cut, other: Cut): boolean {
    return (
      Object.entries(other.last).every((stamp) => this.#covers(own, stamp)) &&
      !Object.keys(own.last).some((origin) => this.#hasEnded(origin, other))
    );
  }

  #covers(cut: Cut, [origin, number]: Stamp): boolean {
    return number <= (cut.last[origin] ?? 0) || this.#hasEnded(origin, cut);
  }

  /** An origin that a cut does not list has either ended, with all its messages delivered, or appeared later. */
  #hasEnded(origin: string, { epoch, last }: Cut): boolean {
    return !(origin in last) && (this.#firstEpochs.get(origin) ?? Infinity) <= epoch;
  }

  #dropOldest(): void {
    const event = this.#queue.shift()!;
    this.#byId.delete(idOf(event));
    this.#bytes -= bytesOf(event);
    for (const key of keysOf(event)) {
      const events = this.#byRoom.get(key);
      if (events?.delete(event) && events.size === 0) this.#byRoom.delete(key);
    }
    for (const [origin, number] of event.stamps) this.#floor.set(origin, Math.max(number, this.#floor.get(origin) ?? 0));
  }
}

function keysOf({ rooms }: KeptEvent): (Room | symbol)[] {
  return rooms.length > 0 ? rooms : [EVERYBODY];
}

function bytesOf({ frame, rooms, except }: KeptEvent): number {
  return frame.length + EVENT_BYTES + ROOM_BYTES * (rooms.length + except.length);
}
