// What a user would have got if they had stayed. Pure.

import type { Room } from 'socket.io-adapter';
import type { Archive } from './archive.js';
import type { Includes } from './coverage.js';
import { type Entry, AbsentUser, idOf } from './entry.js';
import { type History, type PastInterval, difference, endOf } from './history.js';
import { type Position, isBehind } from './position.js';
import type { Missed, Refusal } from './protocol.js';

/** How many of a client's last events are protected against a late copy, and for how long publishers send one. */
const KNOWN_MAX = 100;
export const COPY_MS = 30_000;

export class Replay {
  readonly #archive: Archive;
  readonly #history: History;
  readonly #now: number;
  readonly #clientHas: Includes;

  /** `history` begins at the client's offset. */
  constructor(archive: Archive, history: History, now: number) {
    this.#archive = archive;
    this.#history = history;
    this.#now = now;
    this.#clientHas = this.#includedIn(history.start.position);
  }

  /**
   * `rooms` are those of the open interval. The user's new server provides all that follows `until`, and recognises the copies
   * of all that has arrived after `heardSince`.
   */
  run(rooms: Room[], until: Position, heardSince = Infinity): Missed | Refusal {
    const { start, past, open } = this.#history;
    // A client could raise its offset beyond a command that is forgotten.
    if (open.isAbsence && !this.#isCompleteAfter(open.from)) return 'archive';
    const allRooms = past.length === 0 ? rooms : [...new Set(rooms.concat(past.flatMap(({ changed }) => changed)))];
    const serverHas = this.#includedIn(until);
    if (this.#lags(allRooms, serverHas)) return 'later';

    const entries = this.#entries(allRooms);
    const earlier = past.length === 0 ? { events: [], past } : this.#followPast(rooms, entries);
    if (typeof earlier === 'string') return earlier;
    const user = this.#follow(endOf(open, until, '', this.#now, true), rooms, entries);
    if (typeof user === 'string') return user;
    return {
      events: earlier.events.length === 0 ? user.events : [...new Set([...earlier.events, ...user.events])],
      rooms: [...user.rooms],
      history: { start, past: earlier.past, open },
      known: { ids: this.#passed(allRooms, serverHas, heardSince), senders: sendersAhead(start.position, until) },
    };
  }

  /** Whether the new server lags behind the old one, and would deliver an entry again. */
  #lags(rooms: Room[], serverHas: Includes): boolean {
    const isPast = this.#includedIn(this.#history.open.from);
    const ahead = this.#archive.after(rooms, serverHas, serverHas);
    return ahead.some((entry) => entry.body && serverHas(entry) === false && (this.#clientHas(entry) || isPast(entry)));
  }

  /** The events that the client may lack, and the commands that no server has applied to the user. */
  #entries(rooms: Room[]): Entry[] {
    const { past, open } = this.#history;
    const isBeforeAll = this.#includedIn((past[0] ?? open).from);
    const isApplied = this.#includedIn((past.find(({ wasAway }) => wasAway) ?? open).from);
    return this.#archive.after(rooms, (entry) => this.#clientHas(entry) || isBeforeAll(entry), isApplied);
  }

  /** The last events that the new server has passed, and whose copies it would not recognise. */
  #passed(rooms: Room[], serverHas: Includes, heardSince: number): string[] {
    const last = this.#archive.last(KNOWN_MAX, rooms, this.#now - COPY_MS, heardSince);
    return last.flatMap((entry) => (entry.number && serverHas(entry) ? idOf(entry.server, entry.number) : []));
  }

  /** The events that were sent but have not arrived, and the intervals from the first one of them on. */
  #followPast(rooms: Room[], entries: readonly Entry[]): { events: Entry[]; past: PastInterval[] } | Refusal {
    const { past } = this.#history;
    const roomsOfIntervals = [rooms];
    for (const { changed } of [...past].reverse()) roomsOfIntervals.unshift(difference(roomsOfIntervals[0]!, changed));
    const missed: Entry[][] = [];
    for (const [index, interval] of past.entries()) {
      const user = this.#follow(interval, roomsOfIntervals[index]!, entries);
      if (typeof user === 'string') return user;
      missed.push(user.events);
    }
    const first = missed.findIndex((events) => events.length > 0);
    return { events: missed.flat(), past: first < 0 ? [] : past.slice(first) };
  }

  /** Gives a user in these rooms the entries of an interval. Refuses if one may be missing. */
  #follow(interval: PastInterval, rooms: Room[], entries: readonly Entry[]): AbsentUser | Refusal {
    const had = this.#history.start.position;
    if (!this.#isCompleteAfter(had) && !this.#isCompleteAfter(interval.from)) return 'archive';
    const user = new AbsentUser(interval.server, rooms);
    if (entries.length === 0) return user;
    const isBefore = this.#includedIn(interval.from);
    const isWithin = this.#includedIn(interval.until);
    const wasUnheard = this.#unheardIn(interval);
    const lacksEnd = !had || isBehind(had, interval.until);
    for (const entry of entries) {
      if (entry.command && !interval.wasAway) continue;
      // A trace also stands for earlier entries, which may be within the interval.
      const within = !entry.body && lacksEnd ? undefined : isWithin(entry);
      const objections = [
        isBefore(entry),
        within === undefined ? undefined : !within,
        wasUnheard(entry),
        !entry.command && this.#clientHas(entry),
      ];
      if (objections.includes(true)) continue;
      if (!user.take(entry)) continue;
      if (!entry.body) return 'archive';
      if (objections.includes(undefined)) return 'offset';
    }
    return user.isDisconnected ? 'disconnected' : user;
  }

  /** Whether an entry went to a room's channel before the user's server had subscribed to it. */
  #unheardIn({ server, pending, confirmedAt, wasAway }: PastInterval): (entry: Entry) => boolean | undefined {
    const isEarly: Includes = confirmedAt ? this.#includedIn(confirmedAt) : () => (wasAway ? undefined : true);
    return (entry) => Boolean(entry.isRouted && entry.server !== server && pending?.includes(entry.rooms[0]!)) && isEarly(entry);
  }

  #isCompleteAfter(position: Position | undefined): boolean {
    return position !== undefined && this.#archive.coverage.isCompleteAfter(position, this.#now);
  }

  #includedIn(position: Position | undefined): Includes {
    return position ? this.#archive.coverage.includedIn(position, this.#now) : () => false;
  }
}

/** The senders whose events the client has, while they are still on their way to its new server. */
function sendersAhead(client: Position | undefined, server: Position): Record<string, number> {
  const ahead: Record<string, number> = {};
  for (const name in client?.senders) if (client.senders[name]! > (server.senders[name] ?? 0)) ahead[name] = client.senders[name]!;
  return ahead;
}
