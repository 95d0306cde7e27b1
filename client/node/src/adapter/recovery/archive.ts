// The recent events and commands of a namespace. An entry that is too old, or has to make room, leaves a trace. Pure.

import type { Room } from 'socket.io-adapter';
import { Type } from '../messages.js';
import type { Budget } from './budget.js';
import type { Coverage, Includes } from './coverage.js';
import { EntryTable } from './entry-table.js';
import { EVERYBODY, type Entry, type Numbers, type RoomKey, type Stored } from './entry.js';
import { Sequences } from './sequences.js';
import { Traces } from './traces.js';

/** How much longer than an entry its trace is kept. */
export const TRACE_MS = 60 * 60 * 1_000;
/** The part of a full archive that traces may take. */
const TRACES_SHARE = 1 / 4;

export class Archive {
  readonly coverage: Coverage;
  /** As the budget knows them. */
  bytes = 0;
  readonly #keptMs: number;
  readonly #budget: Budget;
  readonly #table = new EntryTable();
  readonly #sequences = new Sequences(this.#table);
  readonly #traces = new Traces();

  constructor(keptMs: number, budget: Budget, coverage: Coverage) {
    this.#keptMs = keptMs;
    this.#budget = budget;
    this.coverage = coverage;
  }

  /** All entries, the oldest first. */
  all(): Entry[] {
    const entries = Array.from(this.#traces.all(), (trace) => ({ ...trace }));
    for (let order = this.#table.first; order < this.#table.end; order += 1) entries.push(this.#table.get(order));
    return entries;
  }

  add(entry: Entry): void {
    if (this.addCopy(entry, entry.isRouted)) return;
    this.#table.push(entry, this.#sequences.add(this.#table.end, entry));
    // The copy from another keeper begins with its traces.
    while (entry.body === '' && !this.#table.isEmpty) this.#leaveTrace();
    this.#expire(entry.at);
    this.#account();
    this.#budget.enforce();
  }

  /** Adds the stamps of a copy to the first entry of its message. Returns false if there is none. */
  addCopy(copy: Numbers, isRouted: boolean): boolean {
    this.coverage.noteStamps(copy.stamps);
    const order = this.#sequences.find(copy);
    if (order === undefined) return false;
    if (copy.stamps.length === 0) return true;
    const source = this.#table.sourceAt(order);
    if (source.origin === undefined) {
      // A keeper's own message has returned from the broker.
      this.#sequences.remove(order);
      this.#table.setStamps(order, this.#sequences.add(order, copy), copy.stamps, isRouted);
    } else {
      this.#table.setStamps(order, source, [...this.#table.get(order).stamps, ...copy.stamps], isRouted);
    }
    return true;
  }

  /** In order, the events after one position and the commands after another, for these rooms and for those that a command adds. */
  after(rooms: Iterable<Room>, events: Includes, commands: Includes): Entry[] {
    const firstEvent = this.#sequences.endOf(events);
    const firstCommand = this.#table.hasCommands ? this.#sequences.endOf(commands) : Infinity;
    const needsTraces = !this.#traces.areAllIn(events) || !this.#traces.areAllIn(commands);
    if (Math.min(firstEvent, firstCommand) === Infinity && !needsTraces) return [];
    const keys = new Set<RoomKey>(rooms).add(EVERYBODY);
    const found = new Map<number, Stored>();
    const consider = (entry: Stored) => {
      if ((entry.command ? commands : events)(entry)) return;
      found.set(entry.order, entry);
      if (entry.command?.type === Type.Join) for (const room of entry.command.rooms) keys.add(room);
    };
    for (const key of keys) {
      for (const order of this.#table.ordersOf('event', key, firstEvent)) consider(this.#table.get(order));
      for (const order of this.#table.ordersOf('command', key, firstCommand)) consider(this.#table.get(order));
      if (needsTraces) for (const trace of this.#traces.of(key)) consider(trace);
    }
    return [...found.values()].sort((a, b) => a.order - b.order);
  }

  /** All commands that have not expired, in order. */
  commands(): Entry[] {
    return this.#table.commandOrders().map((order) => this.#table.get(order));
  }

  /** Those of the last events for these rooms that have arrived between two times. */
  last(count: number, rooms: Iterable<Room>, from: number, to: number): Numbers[] {
    if (to < from || to < this.#table.oldestAt) return [];
    const orders = this.#table.ordersOf('event', EVERYBODY, 0, count);
    for (const room of rooms) orders.push(...this.#table.ordersOf('event', room, 0, count));
    const last = orders.sort((a, b) => b - a).slice(0, count);
    return last.map((order) => this.#table.get(order)).filter(({ at }) => at > from && at <= to);
  }

  forgetOld(now: number): void {
    this.#expire(now);
    this.#dropTraces(({ at }) => now - at > this.#keptMs + TRACE_MS);
    this.coverage.forgetOld(now);
    this.#table.forgetParsed();
  }

  /** Drops the oldest entries until it has at most this size. Returns their number. */
  shrinkTo(bytes: number): number {
    const { first } = this.#table;
    const isTooLarge = () => this.#entryBytes + this.#traces.bytes > bytes;
    while (isTooLarge() && this.#entryBytes > (1 - TRACES_SHARE) * bytes) this.#leaveTrace();
    this.#dropTraces(isTooLarge);
    return this.#table.first - first;
  }

  close(): void {
    this.#budget.change(this, -this.bytes);
  }

  get #entryBytes(): number {
    return this.#table.bytes + this.#sequences.bytes;
  }

  #account(): void {
    this.#budget.change(this, this.#entryBytes + this.#traces.bytes - this.bytes);
  }

  #expire(now: number): void {
    while (now - this.#table.oldestAt > this.#keptMs) this.#leaveTrace();
  }

  #leaveTrace(): void {
    const audience = this.#table.audienceAt(this.#table.first);
    this.#sequences.remove(this.#table.first);
    this.#traces.add(this.#table.shift(), audience);
  }

  #dropTraces(isDue: (trace: Entry) => boolean): void {
    for (const trace of this.#traces.drop(isDue)) this.coverage.exclude(trace);
    this.#account();
  }
}
