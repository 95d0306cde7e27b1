// What a user would have got if they had stayed. Pure.

import type { Room } from 'socket.io-adapter';
import type { Archive } from './archive.js';
import { type Entry, StandIn, idOf } from './entry.js';
import type { Includes } from './extent.js';
import { type History, type PastSpan, type Span, difference } from './history.js';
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

  /** `rooms` are those of the open span. The user's new server provides all that follows `until`. */
  run(rooms: Room[], until: Position): Missed | Refusal {
    const { start, past, open } = this.#history;
    // A client could raise its offset beyond a command that is forgotten.
    if (open.isAbsence && !this.#archive.extent.isCompleteAfter(open.from!, this.#now)) return 'unknown';
    const roomsOfSpans = [rooms];
    for (const { changed } of [...past].reverse()) roomsOfSpans.unshift(difference(roomsOfSpans[0]!, changed));
    const allRooms = new Set(roomsOfSpans.flat());

    const [serverHas, isPast] = [this.#includedIn(until), this.#includedIn(open.from)];
    const ahead = this.#archive.after(allRooms, serverHas, serverHas);
    // The new server lags behind the old one, and would deliver this entry again.
    if (ahead.some((entry) => entry.frame && serverHas(entry) === false && (this.#clientHas(entry) || isPast(entry)))) return 'later';

    const isBeforeAll = this.#includedIn((past[0] ?? open).from);
    const isApplied = this.#includedIn((past.find(({ wasAway }) => wasAway) ?? open).from);
    const entries = this.#archive.after(allRooms, (entry) => this.#clientHas(entry) || isBeforeAll(entry), isApplied);
    const users: StandIn[] = [];
    for (const [index, span] of [...past, { ...open, until, wasAway: true as const }].entries()) {
      const user = new StandIn(span.server, roomsOfSpans[index]!);
      if (!this.#follow(span, entries, user)) return 'unknown';
      if (user.isDisconnected) return 'ended';
      users.push(user);
    }
    const firstMissed = users.findIndex(({ events }) => events.length > 0);
    const passed = this.#archive
      .last(KNOWN_MAX, allRooms)
      .filter((entry) => entry.number && this.#now - entry.at < COPY_MS && serverHas(entry));
    const onTheirWay = Object.entries(start.position?.senders ?? {}).filter(([sender, last]) => last > (until.senders[sender] ?? 0));
    return {
      frames: [...new Set(users.flatMap(({ events }) => events))].map(({ frame }) => frame),
      rooms: [...users.at(-1)!.rooms],
      history: { start, past: firstMissed < 0 ? [] : past.slice(firstMissed), open },
      known: { ids: passed.map(({ server, number }) => idOf(server, number)), senders: Object.fromEntries(onTheirWay) },
    };
  }

  /** Gives the user the entries of a span. Returns false if one may be missing. */
  #follow(span: Span & Pick<PastSpan, 'until' | 'wasAway'>, entries: readonly Entry[], user: StandIn): boolean {
    const had = this.#history.start.position;
    if (![had, span.from].some((position) => position && this.#archive.extent.isCompleteAfter(position, this.#now))) return false;
    const [isBefore, isWithin] = [this.#includedIn(span.from), this.#includedIn(span.until)];
    const wasUnheard = this.#unheardIn(span);
    const lacksEnd = !had || isBehind(had, span.until);
    for (const entry of entries) {
      // An old server does not say which commands it has applied, and gives events without a number no offset.
      if (entry.command ? !span.wasAway || !span.from : !span.from && entry.number === undefined) continue;
      // A trace also stands for earlier entries, which may be within the span.
      const within = !entry.frame && lacksEnd ? undefined : isWithin(entry);
      const objections = [
        isBefore(entry),
        within === undefined ? undefined : !within,
        wasUnheard(entry),
        !entry.command && this.#clientHas(entry),
      ];
      if (objections.includes(true)) continue;
      if (user.take(entry) && (!entry.frame || objections.includes(undefined))) return false;
    }
    return true;
  }

  /** Whether an entry went to a room's channel before the user's server had subscribed to it. */
  #unheardIn({ server, pending, confirmedAt, wasAway }: Span & Pick<PastSpan, 'wasAway'>): (entry: Entry) => boolean | undefined {
    const isEarly: Includes = confirmedAt ? this.#includedIn(confirmedAt) : () => (wasAway ? undefined : true);
    return (entry) => Boolean(entry.isRouted && entry.server !== server && pending?.includes(entry.rooms[0]!)) && isEarly(entry);
  }

  #includedIn(position: Position | undefined): Includes {
    return position ? this.#archive.extent.includedIn(position, this.#now) : () => false;
  }
}
