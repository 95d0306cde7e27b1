// What a user would have got if they had stayed. Pure.

import type { Room } from 'socket.io-adapter';
import type { Archive } from './archive.js';
import type { Includes } from './coverage.js';
import { type Entry, AbsentUser, idOf } from './entry.js';
import { type History, type PastInterval, type Interval, difference, endOf } from './history.js';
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
    if (open.isAbsence && !this.#archive.coverage.isCompleteAfter(open.from!, this.#now)) return 'archive';
    const roomsOfIntervals = [rooms];
    for (const { changed } of [...past].reverse()) roomsOfIntervals.unshift(difference(roomsOfIntervals[0]!, changed));
    const allRooms = new Set(rooms.concat(...past.map(({ changed }) => changed)));

    const serverHas = this.#includedIn(until);
    const isPast = this.#includedIn(open.from);
    const ahead = this.#archive.after(allRooms, serverHas, serverHas);
    // The new server lags behind the old one, and would deliver this entry again.
    if (ahead.some((entry) => entry.body && serverHas(entry) === false && (this.#clientHas(entry) || isPast(entry)))) return 'later';

    const isBeforeAll = this.#includedIn((past[0] ?? open).from);
    const isApplied = this.#includedIn((past.find(({ wasAway }) => wasAway) ?? open).from);
    const entries = this.#archive.after(allRooms, (entry) => this.#clientHas(entry) || isBeforeAll(entry), isApplied);
    const users: AbsentUser[] = [];
    for (const [index, interval] of [...past, endOf(open, until, '', this.#now, true)].entries()) {
      const user = new AbsentUser(interval.server, roomsOfIntervals[index]!);
      const refusal = this.#follow(interval, entries, user);
      if (refusal) return refusal;
      if (user.isDisconnected) return 'disconnected';
      users.push(user);
    }
    const firstMissed = users.findIndex(({ events }) => events.length > 0);
    const passed = this.#archive
      .last(KNOWN_MAX, allRooms, this.#now - COPY_MS, heardSince)
      .filter((entry) => entry.number && serverHas(entry));
    const onTheirWay = Object.entries(start.position?.senders ?? {}).filter(([sender, last]) => last > (until.senders[sender] ?? 0));
    return {
      events: [...new Set(([] as Entry[]).concat(...users.map(({ events }) => events)))],
      rooms: [...users.at(-1)!.rooms],
      history: { start, past: firstMissed < 0 ? [] : past.slice(firstMissed), open },
      known: { ids: passed.map(({ server, number }) => idOf(server, number)), senders: Object.fromEntries(onTheirWay) },
    };
  }

  /** Gives the user the entries of an interval. Refuses if one may be missing. */
  #follow(interval: Interval & Pick<PastInterval, 'until' | 'wasAway'>, entries: readonly Entry[], user: AbsentUser): Refusal | undefined {
    const had = this.#history.start.position;
    if (![had, interval.from].some((position) => position && this.#archive.coverage.isCompleteAfter(position, this.#now))) return 'archive';
    const isBefore = this.#includedIn(interval.from);
    const isWithin = this.#includedIn(interval.until);
    const wasUnheard = this.#unheardIn(interval);
    const lacksEnd = !had || isBehind(had, interval.until);
    for (const entry of entries) {
      // An old server does not say which commands it has applied, and gives events without a number no offset.
      if (entry.command ? !interval.wasAway || !interval.from : !interval.from && entry.number === undefined) continue;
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
    return undefined;
  }

  /** Whether an entry went to a room's channel before the user's server had subscribed to it. */
  #unheardIn({ server, pending, confirmedAt, wasAway }: Interval & Pick<PastInterval, 'wasAway'>): (entry: Entry) => boolean | undefined {
    const isEarly: Includes = confirmedAt ? this.#includedIn(confirmedAt) : () => (wasAway ? undefined : true);
    return (entry) => Boolean(entry.isRouted && entry.server !== server && pending?.includes(entry.rooms[0]!)) && isEarly(entry);
  }

  #includedIn(position: Position | undefined): Includes {
    return position ? this.#archive.coverage.includedIn(position, this.#now) : () => false;
  }
}
