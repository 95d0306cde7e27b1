// Recent events of all servers. Pure.
//
// Each server numbers its events. A place contains the number of the last event that a client has received from each server, so that any
// server can send the later ones. The numbers also reveal duplicates and missing events.

/** The default limit of Socket.IO's Streams adapter. */
const EVENTS_MAX = 10_000;
/** Number of missing events of a server that may still arrive. */
const OVERTAKEN_MAX = 1_000;
/** Clients send places, so their length is limited. This is enough for hundreds of servers. */
const PLACE_CHARS_MAX = 10_000;
/** Socket.IO's client uses the last string of each event as its place, even if it is a string of the application. Only places begin with this. */
const MARK = '~';

/** The last event of each server. */
export type Place = ReadonlyMap<string, number>;

/** An event and its recipients. */
export interface RecentEvent {
  server: string;
  number: number;
  rooms: readonly string[];
  except: readonly string[];
  data: unknown[];
  /** Time of arrival in milliseconds. */
  at: number;
}

export function textOfPlace(place: Place): string {
  let text = MARK;
  for (const [server, number] of place) text += `${text === MARK ? '' : '.'}${server}.${number.toString(36)}`;
  return text;
}

export function placeOfText(text: string): Place | undefined {
  if (text.length > PLACE_CHARS_MAX || !/^~[0-9a-z]+\.[0-9a-z]+(\.[0-9a-z]+\.[0-9a-z]+)*$/.test(text)) return undefined;
  const words = text.slice(MARK.length).split('.');
  const place = new Map<string, number>();
  for (let index = 0; index < words.length; index += 2) place.set(words[index]!, Number.parseInt(words[index + 1]!, 36));
  return place;
}

/**
 * Each event ends with this server's place at its arrival. Servers receive events in different orders, so that place can lack some that the
 * client has. Its next recovery would repeat them.
 */
function raisePlaces(events: unknown[][], ofClient: Place): void {
  for (const [index, data] of events.entries()) {
    const place = placeOfText(String(data.at(-1)));
    if (!place) continue;
    const ahead = [...ofClient].filter(([server, number]) => number > (place.get(server) ?? 0));
    if (ahead.length === 0) return; // places only grow
    events[index] = [...data.slice(0, -1), textOfPlace(new Map([...place, ...ahead]))];
  }
}

export class RecentEvents {
  readonly #keptMs: number;
  readonly #events: RecentEvent[] = [];
  /** The last event of each server, and the time of the server's death. */
  readonly #last = new Map<string, { number: number; deadSince?: number }>();
  /** Events that later ones of their server have overtaken: after a broker node died, the others deliver its last messages late. */
  readonly #overtaken = new Map<string, Set<number>>();
  /** For each server, the last event that is not stored here. */
  readonly #unknown = new Map<string, number>();
  /** The last events of servers that died before this one started, as reported by other servers. */
  readonly #reported = new Map<string, { number: number; deadSince: number }>();

  constructor(keptMs: number) {
    this.#keptMs = keptMs;
  }

  /** The place of a client that has received every event. */
  place(now: number): Place {
    const place = new Map<string, number>();
    for (const known of [this.#reported, this.#last]) {
      for (const [server, { number, deadSince = now }] of known) if (!this.#isPast(deadSince, now)) place.set(server, number);
    }
    return place;
  }

  /** A client that can still recover was connected after the server's death, and therefore has all its events. */
  #isPast(deadSince: number, now: number): boolean {
    return now - deadSince > 2 * this.#keptMs;
  }

  /** Called when a server has ended. */
  end(server: string, now: number): void {
    const last = this.#last.get(server);
    if (last) last.deadSince ??= now;
  }

  /** Records how many events a server has sent. Events that have not arrived by now are lost. */
  introduce(server: string, number: number): void {
    const last = this.#last.get(server);
    if (last && last.number >= number) {
      delete last.deadSince; // it was only disconnected
      return;
    }
    if (last) this.#noteOvertaken(server, last.number + 1, number + 1);
    this.#last.set(server, { number });
    this.#unknown.set(server, number);
  }

  /** Another server reports its place. Only the entries of servers without own events here are used. */
  notePlace(place: Place, now: number): void {
    for (const [server, number] of place) {
      const { number: before, deadSince } = this.#reported.get(server) ?? { number: 0, deadSince: now };
      // Several reports do not extend its time. Otherwise servers would report it to each other for ever.
      this.#reported.set(server, { number: Math.max(number, before), deadSince });
    }
  }

  /** Stores an event. Returns false for a duplicate. */
  add(event: RecentEvent): boolean {
    const { server, number, at } = event;
    const last = this.#last.get(server)?.number;
    if (last !== undefined && number <= last) {
      if (!this.#overtaken.get(server)?.delete(number)) return false;
    } else {
      // Earlier events are missing, or this is the first event of a server that has not introduced itself.
      if (number !== (last ?? 0) + 1) this.#unknown.set(server, number - 1);
      if (last !== undefined) this.#noteOvertaken(server, last + 1, number);
      this.#last.set(server, { number });
    }
    this.#events.push(event);
    // Removing the first elements moves all others, so many are removed at once.
    if (this.#events.length >= 1.25 * EVENTS_MAX || at - this.#events[0]!.at >= 1.25 * this.#keptMs) this.#forgetOld(at);
    return true;
  }

  #noteOvertaken(server: string, from: number, to: number): void {
    if (from === to) return;
    const overtaken = this.#overtaken.get(server) ?? new Set();
    for (let number = Math.max(from, to - OVERTAKEN_MAX); number < to; number += 1) overtaken.add(number);
    for (const number of overtaken) if (number < to - OVERTAKEN_MAX) overtaken.delete(number);
    this.#overtaken.set(server, overtaken);
  }

  /** Whether this server has received all events up to this place. */
  hasReached(place: Place): boolean {
    return [...place].every(([server, number]) => (this.#last.get(server) ?? this.#reported.get(server) ?? { number: 0 }).number >= number);
  }

  /** The events after a place for a client in these rooms, in order. Undefined if some may be missing here. */
  since(place: Place, rooms: readonly string[], now: number): unknown[][] | undefined {
    for (const [server, number] of this.#unknown) {
      if (number > (place.get(server) ?? 0) && !this.#isPast(this.#last.get(server)?.deadSince ?? now, now)) return undefined;
    }
    for (const [server, number] of place) {
      if (!this.#last.has(server) && (this.#reported.get(server)?.number ?? Infinity) > number) return undefined;
    }
    const isFor = ({ rooms: to, except }: RecentEvent) =>
      (to.length === 0 || to.some((room) => rooms.includes(room))) && !except.some((room) => rooms.includes(room));
    const missed = this.#events.filter((event) => event.number > (place.get(event.server) ?? 0) && isFor(event)).map(({ data }) => data);
    raisePlaces(missed, place);
    return missed;
  }

  #forgetOld(now: number): void {
    const isKept = ({ at }: RecentEvent, index: number) => this.#events.length - index <= EVENTS_MAX && now - at <= this.#keptMs;
    for (const { server, number } of this.#events.splice(0, this.#events.findIndex(isKept)))
      this.#unknown.set(server, Math.max(number, this.#unknown.get(server) ?? 0));
    // No place contains servers that died so long ago.
    for (const known of [this.#last, this.#reported]) {
      for (const [server, { deadSince = now }] of known) {
        if (now - deadSince <= 4 * this.#keptMs) continue;
        known.delete(server);
        this.#unknown.delete(server);
        this.#overtaken.delete(server);
      }
    }
  }
}
