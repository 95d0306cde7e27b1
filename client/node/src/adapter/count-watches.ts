// Notices about changed counts. They come from polling, because a killed server sends no message.

import { setTimeout as pause } from 'node:timers/promises';
import type { Room } from 'socket.io-adapter';
import { CarillonError, textOf } from '../error.js';
import type { Counts } from './counts.js';
import type { Wire } from './wire.js';

/** A room has at most ten notices a second. */
const POLL_MS = 100;
/** Rooms in one request, with 36 names each. Further rooms take turns. */
const ROOMS_TOGETHER = 50;
/** With this many rooms, a notice is two seconds late. */
const ROOMS_MAX = 1_000;

interface Watch {
  listener: (users: number) => void;
  last?: number;
}

export class CountWatches {
  readonly #counts: Counts;
  readonly #wire: Wire;
  readonly #rooms = new Map<Room, Set<Watch>>();
  #isPolling = false;

  constructor(counts: Counts, wire: Wire) {
    this.#counts = counts;
    this.#wire = wire;
  }

  /** Returns the function that ends the watch. */
  add(room: Room, listener: Watch['listener']): () => void {
    this.#counts.check(room);
    if (!this.#rooms.has(room) && this.#rooms.size === ROOMS_MAX)
      throw new CarillonError('INVALID', `${ROOMS_MAX} rooms are already watched; end a watch, or use countUsers`);
    const watches = this.#rooms.get(room) ?? new Set<Watch>();
    const watch = { listener };
    this.#rooms.set(room, watches.add(watch));
    if (!this.#isPolling) void this.#poll();
    return () => {
      if (watches.delete(watch) && watches.size === 0) this.#rooms.delete(room);
    };
  }

  close(): void {
    this.#rooms.clear();
  }

  async #poll(): Promise<void> {
    this.#isPolling = true;
    let due: Room[] = [];
    while (this.#rooms.size > 0) {
      if (due.length === 0) due = [...this.#rooms.keys()];
      const rooms = due.splice(0, ROOMS_TOGETHER);
      try {
        (await this.#counts.read(rooms)).forEach((users, index) => this.#notify(rooms[index]!, users));
      } catch (error) {
        if (this.#rooms.size > 0)
          this.#wire.report('counts', `watched rooms cannot be counted, the adapter keeps trying: ${textOf(error)}`);
      }
      await pause(POLL_MS, undefined, { ref: false });
    }
    this.#isPolling = false;
  }

  #notify(room: Room, users: number): void {
    const watches = this.#rooms.get(room) ?? new Set();
    for (const watch of watches) {
      if (watch.last === users) continue;
      watch.last = users;
      // An exception of the application must not end the polling.
      queueMicrotask(() => watches.has(watch) && watch.listener(users));
    }
  }
}
