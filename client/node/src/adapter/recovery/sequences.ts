// Finds entries by their number, and where a position ends, without a look at each entry. Thousands of users return at once. Pure.
//
// The messages of one sender through one origin are in the same order everywhere. A position includes the beginning of such a sequence.

import { Queue } from '../../queue.js';
import type { Includes } from './coverage.js';
import type { EntryTable, Source } from './entry-table.js';
import type { Numbers } from './entry.js';

const SEQUENCE_BYTES = 500;

interface Sequence extends Source {
  orders: Queue<number>;
  /** Of the last entry. */
  number: number | undefined;
  stamp: number;
}

export class Sequences {
  bytes = 0;
  readonly #table: EntryTable;
  readonly #bySender = new Map<string, Sequence[]>();

  constructor(table: EntryTable) {
    this.#table = table;
  }

  /** An entry that arrives out of order begins a new sequence. */
  add(order: number, { server, number, stamps }: Numbers): Source {
    const origin = stamps[0]?.[0];
    const stamp = stamps[0]?.[1] ?? 0;
    const precedes = (last: Sequence) =>
      last.origin === origin &&
      last.stamp <= stamp &&
      last.orders.at(last.orders.length - 1)! < order &&
      (number === undefined || last.number === undefined ? number === last.number : last.number < number);
    const sequences = this.#bySender.get(server) ?? [];
    let sequence = sequences.find(precedes);
    if (!sequence) {
      sequence = { server, origin, orders: new Queue(), number, stamp };
      this.#bySender.set(server, [...sequences, sequence]);
      this.bytes += SEQUENCE_BYTES;
    }
    sequence.orders.push(order);
    sequence.number = number;
    sequence.stamp = stamp;
    return sequence;
  }

  /** Nearly always, this is the first of its sequence. Earlier entries move to another one. */
  remove(order: number): void {
    const sequence = this.#table.sourceAt(order) as Sequence;
    const earlier: number[] = [];
    while (sequence.orders.peek() !== order) earlier.push(sequence.orders.shift()!);
    sequence.orders.shift();
    if (sequence.orders.length === 0) this.#drop(sequence);
    for (const other of earlier) {
      const entry = this.#table.get(other);
      this.#table.setStamps(other, this.add(other, entry), entry.stamps, false);
    }
  }

  /** The order of the entry with the same number, or without one with the same stamp. */
  find(entry: Numbers): number | undefined {
    const rankOf = ({ number, stamps }: Numbers) => number ?? stamps[0]?.[1] ?? NaN;
    const rank = rankOf(entry);
    for (const sequence of this.#bySender.get(entry.server) ?? []) {
      const { number, origin, stamp, orders } = sequence;
      const mayHave =
        number === undefined
          ? entry.number === undefined && origin === entry.stamps[0]?.[0] && rank <= stamp
          : (entry.number ?? NaN) <= number;
      if (!mayHave) continue;
      const isIt = (order: number) => order < Infinity && rankOf(this.#table.numbersAt(order)) === rank;
      const order = isIt(orders.peek()!) ? orders.peek()! : this.#endIn(sequence, (other) => rankOf(other) < rank);
      if (isIt(order)) return order;
    }
    return undefined;
  }

  /** The position includes all entries before this order. */
  endOf(includes: Includes): number {
    let end = Infinity;
    for (const sequences of this.#bySender.values()) for (const sequence of sequences) end = Math.min(end, this.#endIn(sequence, includes));
    return end;
  }

  /** A binary search that begins at the last entry, because most positions include all. */
  #endIn({ orders }: Sequence, includes: Includes): number {
    let low = 0;
    let high = orders.length;
    for (let middle = high - 1; low < high; middle = (low + high) >>> 1) {
      if (includes(this.#table.numbersAt(orders.at(middle)!))) low = middle + 1;
      else high = middle;
    }
    return orders.at(low) ?? Infinity;
  }

  #drop(sequence: Sequence): void {
    const others = this.#bySender.get(sequence.server)!.filter((other) => other !== sequence);
    if (others.length > 0) this.#bySender.set(sequence.server, others);
    else this.#bySender.delete(sequence.server);
    this.bytes -= SEQUENCE_BYTES;
  }
}
