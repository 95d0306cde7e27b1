// The entries of an archive, by their order of arrival and by room. They are stored in columns, because an object with its arrays would be
// several times as large as a typical event. Pure.

import { textOfRoom } from '../room-name.js';
import { type Entry, type Numbers, type RoomKey, type Stored, keysOf } from './entry.js';
import type { Stamp } from './position.js';

const PAGE_ROWS = 128;
/** Memory of a row with the header of its body and its place in a sequence; of a string; of an array; and of a key in a Map. */
const ROW_BYTES = 100;
const STRING_BYTES = 20;
const ARRAY_BYTES = 48;
const KEY_BYTES = 80;
/** Only the first row pays for a shared audience, and the others outlive it. */
const SHARED_CHARS_MAX = 256;
/** An event can name thousands of rooms, and each of their users would parse them. This much stays parsed for a while. */
const PARSED_CHARS_MAX = 4 * 1024 * 1024;

/** The sender of entries, and the origin of their first stamp. */
export interface Source {
  server: string;
  origin: string | undefined;
}

type Audience = Pick<Entry, 'rooms' | 'except' | 'command'>;

class Page {
  /** NaN stands for no number. */
  readonly numbers = new Float64Array(PAGE_ROWS);
  readonly stamps = new Float64Array(PAGE_ROWS);
  readonly times = new Float64Array(PAGE_ROWS);
  readonly bytes = new Uint32Array(PAGE_ROWS);
  readonly areRouted = new Uint8Array(PAGE_ROWS);
  readonly sources = Array<Source>(PAGE_ROWS);
  /** In JSON. Consecutive entries of a room share an equal one. */
  readonly audiences = Array<string>(PAGE_ROWS);
  readonly bodies = Array<string>(PAGE_ROWS);
  /** The order of the previous entry of the room, or of each room. */
  readonly previous = Array<number | number[]>(PAGE_ROWS);
}

export class EntryTable {
  /** The order of the oldest entry, and that of the next one. */
  first = 0;
  end = 0;
  bytes = 0;
  readonly #pages = new Map<number, Page>();
  /** The newest entry of each room. */
  readonly #newest = { event: new Map<RoomKey, number>(), command: new Map<RoomKey, number>() };
  /** Few entries have more than one stamp. */
  readonly #furtherStamps = new Map<number, Stamp[]>();
  #lastParsed: { text: string; audience: Audience } | undefined;
  readonly #longAudiences = new Map<number, Audience>();
  #parsedChars = 0;

  get isEmpty(): boolean {
    return this.first === this.end;
  }

  get hasCommands(): boolean {
    return this.#newest.command.size > 0;
  }

  /** The time of the oldest entry. */
  get oldestAt(): number {
    return this.isEmpty ? Infinity : this.#pageOf(this.first).times[this.first % PAGE_ROWS]!;
  }

  push(entry: Entry, source: Source): void {
    const order = this.end++;
    if (order === this.first || order % PAGE_ROWS === 0) this.#pages.set(Math.floor(order / PAGE_ROWS), new Page());
    const page = this.#pageOf(order);
    const row = order % PAGE_ROWS;
    const previous = this.#link(entry, order);
    const audience = textOfAudience(entry);
    const before = previous[0]! >= this.first && audience.length <= SHARED_CHARS_MAX ? this.audienceAt(previous[0]!) : undefined;
    // JSON.stringify returns a long text in pieces, which need more memory.
    const encoded = audience === before ? undefined : Buffer.from(audience);
    page.audiences[row] = encoded?.toString() ?? before!;
    page.numbers[row] = entry.number ?? NaN;
    page.times[row] = entry.at;
    page.bodies[row] = entry.body;
    page.previous[row] = previous.length === 1 ? previous[0]! : previous;
    page.bytes[row] =
      ROW_BYTES +
      entry.body.length +
      (encoded ? STRING_BYTES + encoded.length : 0) +
      (previous.length > 1 ? ARRAY_BYTES + 8 * previous.length : 0);
    this.bytes += page.bytes[row];
    this.setStamps(order, source, entry.stamps, entry.isRouted);
  }

  /** An entry stays routed if one of its copies was. */
  setStamps(order: number, source: Source, stamps: Stamp[], isRouted: boolean): void {
    const page = this.#pageOf(order);
    const row = order % PAGE_ROWS;
    page.sources[row] = source;
    page.stamps[row] = stamps[0]?.[1] ?? 0;
    if (isRouted) page.areRouted[row] = 1;
    if (stamps.length > 1) this.#furtherStamps.set(order, stamps.slice(1));
  }

  /** Removes the oldest entry. */
  shift(): Stored {
    const order = this.first++;
    const entry = this.get(order);
    const page = this.#pageOf(order);
    const row = order % PAGE_ROWS;
    const newest = this.#newest[entry.command ? 'command' : 'event'];
    for (const key of keysOf(entry)) if (newest.get(key) === order && newest.delete(key)) this.bytes -= bytesOfKey(key);
    this.bytes -= page.bytes[row]!;
    page.bodies[row] = page.audiences[row] = '';
    this.#furtherStamps.delete(order);
    this.#longAudiences.delete(order);
    if (this.isEmpty || row === PAGE_ROWS - 1) this.#pages.delete(Math.floor(order / PAGE_ROWS));
    return entry;
  }

  get(order: number): Stored {
    const page = this.#pageOf(order);
    const row = order % PAGE_ROWS;
    const { server, number, stamps, at } = this.numbersAt(order);
    const { rooms, except, command } = this.#parse(order);
    const further = this.#furtherStamps.get(order);
    if (further) stamps.push(...further);
    return { server, number, stamps, rooms, except, command, isRouted: page.areRouted[row] === 1, body: page.bodies[row]!, at, order };
  }

  /** With the first stamp only. */
  numbersAt(order: number): Numbers {
    const page = this.#pageOf(order);
    const row = order % PAGE_ROWS;
    const { server, origin } = page.sources[row]!;
    const number = page.numbers[row]!;
    const stamps: Stamp[] = origin === undefined ? [] : [[origin, page.stamps[row]!]];
    return { server, number: Number.isNaN(number) ? undefined : number, stamps, at: page.times[row]! };
  }

  sourceAt(order: number): Source {
    return this.#pageOf(order).sources[order % PAGE_ROWS]!;
  }

  audienceAt(order: number): string {
    return this.#pageOf(order).audiences[order % PAGE_ROWS]!;
  }

  /** The orders of the events or commands of a room, from the newest one back to `since`. */
  ordersOf(kind: 'event' | 'command', key: RoomKey, since: number, countMax = Infinity): number[] {
    const orders: number[] = [];
    const oldest = Math.max(since, this.first);
    for (let order = this.#newest[kind].get(key) ?? -1; order >= oldest && orders.length < countMax;) {
      orders.push(order);
      const previous = this.#pageOf(order).previous[order % PAGE_ROWS]!;
      order = typeof previous === 'number' ? previous : previous[keysOf(this.#parse(order)).indexOf(key)]!;
    }
    return orders;
  }

  /** The orders of all commands, the oldest first. */
  commandOrders(): number[] {
    return [...new Set([...this.#newest.command.keys()].flatMap((key) => this.ordersOf('command', key, 0)))].sort((a, b) => a - b);
  }

  forgetParsed(): void {
    this.#longAudiences.clear();
    this.#parsedChars = 0;
  }

  /** Makes an entry the newest of its rooms. Returns the previous ones. */
  #link(entry: Entry, order: number): number[] {
    const newest = this.#newest[entry.command ? 'command' : 'event'];
    return keysOf(entry).map((key) => {
      const previous = newest.get(key);
      if (previous === undefined) this.bytes += bytesOfKey(key);
      newest.set(key, order);
      return previous ?? -1;
    });
  }

  #pageOf(order: number): Page {
    return this.#pages.get(Math.floor(order / PAGE_ROWS))!;
  }

  #parse(order: number): Audience {
    const text = this.audienceAt(order);
    const known = this.#longAudiences.get(order) ?? (this.#lastParsed?.text === text ? this.#lastParsed.audience : undefined);
    if (known) return known;
    const [rooms, except, command] = JSON.parse(text);
    const audience = { rooms, except, command };
    this.#lastParsed = { text, audience };
    if (text.length <= SHARED_CHARS_MAX) return audience;
    if ((this.#parsedChars += text.length) > PARSED_CHARS_MAX) this.forgetParsed();
    this.#longAudiences.set(order, audience);
    return audience;
  }
}

function textOfAudience({ rooms, except, command }: Audience): string {
  return JSON.stringify(command ? [rooms, except, command] : [rooms, except]);
}

function bytesOfKey(key: RoomKey): number {
  return KEY_BYTES + textOfRoom(key).length;
}
