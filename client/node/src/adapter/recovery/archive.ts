// The recent events and commands of a namespace. Pure.
//
// An entry that is too old, or has to make room, leaves a trace: itself without its frame. It replaces the trace with the same sender and
// audience. Traces prove that a user in quiet rooms has missed nothing, whatever has happened in other rooms.

import type { Room } from 'socket.io-adapter';
import { Queue } from '../../queue.js';
import { Type } from '../messages.js';
import type { Budget } from './budget.js';
import { type Entry, bytesOf, idOf } from './entry.js';
import type { Extent, Includes } from './extent.js';
import { Pages } from './pages.js';

/** How much longer than an entry its trace is kept. */
export const TRACE_MS = 60 * 60 * 1_000;
/** The part of a full archive that traces may take. */
const TRACES_SHARE = 1 / 4;
/** The key of entries without rooms. */
const EVERYBODY = Symbol('everybody');

type Stored = Entry & { id: string; order: number };

export class Archive {
  readonly extent: Extent;
  bytes = 0;
  readonly #keptMs: number;
  readonly #budget: Budget;
  readonly #whole = new Queue<Stored>();
  /** The oldest first. */
  readonly #traces = new Map<string, Stored>();
  readonly #byId = new Map<string, Stored>();
  readonly #byRoom = new Map<Room | symbol, Set<Stored>>();
  readonly #pages = new Pages();
  #arrivals = 0;
  #traceBytes = 0;

  constructor(keptMs: number, budget: Budget, extent: Extent) {
    this.#keptMs = keptMs;
    this.#budget = budget;
    this.extent = extent;
  }

  /** All entries, the oldest first. */
  all(): Entry[] {
    return [...this.#byId.values()];
  }

  add(entry: Entry): void {
    const { server, number, stamps } = entry;
    this.extent.noteStamps(stamps);
    const order = (this.#arrivals += 1);
    const id = number === undefined ? String(stamps[0] ?? order) : idOf(server, number);
    const first = this.#byId.get(id);
    this.#pages.note(first?.order ?? order, entry);
    if (first) return void Object.assign(first, { stamps: [...first.stamps, ...stamps], isRouted: first.isRouted || entry.isRouted });
    const stored = Object.assign(entry, { id, order });
    this.#byId.set(id, stored);
    this.#whole.push(stored);
    for (const key of keysOf(stored)) this.#byRoom.set(key, (this.#byRoom.get(key) ?? new Set()).add(stored));
    this.#budget.change(this, bytesOf(stored));
    this.#expire(entry.at);
    this.#budget.enforce();
  }

  /** In order, the events after one position and the commands after another, for these rooms and for those that a command adds. */
  after(rooms: Iterable<Room>, events: Includes, commands: Includes): Entry[] {
    const [firstEvent, firstCommand] = [this.#pages.endOf(events), this.#pages.endOf(commands)];
    const [keys, found] = [new Set([EVERYBODY, ...rooms]), new Set<Stored>()];
    for (const key of keys) {
      for (const entry of this.#byRoom.get(key) ?? []) {
        if (entry.order < (entry.command ? firstCommand : firstEvent) && entry.frame !== '') continue;
        if ((entry.command ? commands : events)(entry)) continue;
        found.add(entry);
        if (entry.command?.type === Type.Join) for (const room of entry.command.rooms) keys.add(room);
      }
    }
    return [...found].sort((a, b) => a.order - b.order);
  }

  /** The last entries for these rooms. */
  last(count: number, rooms: Iterable<Room>): Entry[] {
    const ends = [EVERYBODY, ...rooms].flatMap((key) => [...(this.#byRoom.get(key) ?? [])].slice(-count));
    return ends.sort((a, b) => a.order - b.order).slice(-count);
  }

  forgetOld(now: number): void {
    this.#expire(now);
    this.#dropTraces(({ at }) => now - at > this.#keptMs + TRACE_MS);
    this.extent.forgetOld(now);
  }

  /** Drops the oldest entries until it has at most this size. */
  shrinkTo(bytes: number): void {
    while (this.bytes > bytes && this.bytes - this.#traceBytes > (1 - TRACES_SHARE) * bytes) this.#leaveTrace();
    this.#dropTraces(() => this.bytes > bytes);
  }

  close(): void {
    this.#budget.change(this, -this.bytes);
  }

  #expire(now: number): void {
    while (now - (this.#whole.peek()?.at ?? now) > this.#keptMs) this.#leaveTrace();
  }

  #leaveTrace(): void {
    const entry = this.#whole.shift()!;
    this.#budget.change(this, -entry.frame.length);
    entry.frame = '';
    this.#pages.forgetBefore(entry.order);
    this.#traceBytes += bytesOf(entry);
    // The messages of one sender through one origin are in the same order everywhere.
    const key = JSON.stringify([entry.server, entry.stamps.map(([origin]) => origin), entry.rooms, entry.except, entry.command]);
    this.#remove(key);
    this.#traces.set(key, entry);
  }

  #dropTraces(isDue: (trace: Entry) => boolean): void {
    for (const [key, trace] of this.#traces) {
      if (!isDue(trace)) return;
      this.extent.exclude(trace);
      this.#remove(key);
    }
  }

  #remove(key: string): void {
    const trace = this.#traces.get(key);
    if (!trace) return;
    this.#traces.delete(key);
    this.#byId.delete(trace.id);
    const bytes = bytesOf(trace);
    this.#traceBytes -= bytes;
    this.#budget.change(this, -bytes);
    for (const room of keysOf(trace)) {
      const entries = this.#byRoom.get(room);
      if (entries?.delete(trace) && entries.size === 0) this.#byRoom.delete(room);
    }
  }
}

function keysOf({ rooms }: Entry): (Room | symbol)[] {
  return rooms.length > 0 ? rooms : [EVERYBODY];
}
