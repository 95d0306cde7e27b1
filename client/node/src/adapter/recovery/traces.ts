// What is left of dropped entries: the last one of each sender and audience, without its body. Traces prove that a user in quiet rooms has
// missed nothing, whatever has happened in other rooms. Pure.

import type { Includes } from './coverage.js';
import { type RoomKey, type Stored, bytesOf, keysOf } from './entry.js';

export class Traces {
  bytes = 0;
  /** The oldest first. */
  readonly #all = new Map<string, Stored>();
  readonly #byRoom = new Map<RoomKey, Set<Stored>>();
  /** For each sender through each origin. Its messages are in the same order everywhere. */
  readonly #newest = new Map<string, Stored>();

  all(): Iterable<Stored> {
    return this.#all.values();
  }

  of(room: RoomKey): Iterable<Stored> {
    return this.#byRoom.get(room) ?? [];
  }

  areAllIn(includes: Includes): boolean {
    for (const trace of this.#newest.values()) if (!includes(trace)) return false;
    return true;
  }

  /** `audience` is that of the entry, as text. */
  add(entry: Stored, audience: string): void {
    entry.body = '';
    const source = sourceOf(entry);
    const key = source + audience;
    const known = this.#all.get(key);
    const trace = known ? Object.assign(known, entry) : entry;
    this.#all.delete(key);
    this.#all.set(key, trace);
    this.#newest.set(source, trace);
    if (known) return;
    this.bytes += bytesOf(trace);
    for (const room of keysOf(trace)) this.#byRoom.set(room, (this.#byRoom.get(room) ?? new Set()).add(trace));
  }

  /** Removes the oldest traces while they are due, and returns them. */
  drop(isDue: (trace: Stored) => boolean): Stored[] {
    const dropped: Stored[] = [];
    for (const [key, trace] of this.#all) {
      if (!isDue(trace)) break;
      dropped.push(trace);
      this.#all.delete(key);
      this.bytes -= bytesOf(trace);
      if (this.#newest.get(sourceOf(trace)) === trace) this.#newest.delete(sourceOf(trace));
      for (const room of keysOf(trace)) {
        const traces = this.#byRoom.get(room);
        if (traces?.delete(trace) && traces.size === 0) this.#byRoom.delete(room);
      }
    }
    return dropped;
  }
}

function sourceOf({ server, stamps }: Stored): string {
  return stamps.reduce((text, [origin]) => `${text} ${origin}`, server);
}
