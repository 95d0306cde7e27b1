// Finds where in an archive a position ends, without a look at each entry. Thousands of users return at once after a kill. Pure.

import type { Numbers } from './entry.js';
import type { Includes } from './extent.js';

const PAGE_ENTRIES = 512;

export class Pages {
  /** For each page, the last entry of each sender through each origin. A position that includes these includes the page. */
  readonly #ends = new Map<number, Map<string, Numbers>>();
  #first = 0;

  /** Called for each arrival of an entry, with the stamp of that arrival. `order` is its place in the archive. */
  note(order: number, { server, number, stamps, at }: Numbers): void {
    const page = Math.floor(order / PAGE_ENTRIES);
    if (page < this.#first) return;
    if (!this.#ends.has(page)) this.#ends.set(page, new Map());
    const ends = this.#ends.get(page)!;
    // A keeper's own entry has got its stamp.
    if (ends.get(server)?.number === number) ends.delete(server);
    const key = stamps[0] ? `${server} ${stamps[0][0]}` : server;
    const end = ends.get(key);
    const isLater = !end || (stamps[0] ? stamps[0][1] > end.stamps[0]![1] : (number ?? 0) >= (end.number ?? 0));
    if (isLater) ends.set(key, { server, number, stamps: stamps.slice(0, 1), at });
  }

  forgetBefore(order: number): void {
    for (; this.#first < Math.floor(order / PAGE_ENTRIES); this.#first += 1) this.#ends.delete(this.#first);
  }

  /** The position includes all entries before this place, except perhaps forgotten ones. */
  endOf(includes: Includes): number {
    for (const [page, ends] of this.#ends) for (const end of ends.values()) if (!includes(end)) return page * PAGE_ENTRIES;
    return Infinity;
  }
}
