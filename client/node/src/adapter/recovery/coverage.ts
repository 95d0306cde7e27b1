// Compares positions with entries, and with the beginning of an archive. Pure.

import type { Numbers } from './entry.js';
import { type Position, type Stamp, hasOrigins } from './position.js';
import { LISTED_PERIODS } from './senders.js';

/** Each start of a broker node is an origin. A position has at most half as many. */
const ORIGINS_MAX = 2_048;

export interface CoverageData {
  /** For each origin and each sender, the last message that may be missing without a trace. */
  missingOfOrigins: Stamp[];
  missingOfSenders: [sender: string, number: number, ageMs: number][];
  /** The view in which each origin appeared. */
  firstEpochs: [origin: string, epoch: number][];
}

/** Whether a position includes an entry. Undefined if they have no number in common. */
export type Includes = (entry: Numbers) => boolean | undefined;

export class Coverage {
  /** Until this age, the sender of a message is in all later long offsets. */
  readonly #listedMs: number;
  readonly #missingOfOrigins: Map<string, number>;
  readonly #missingOfSenders: Map<string, { number: number; at: number }>;
  readonly #firstEpochs: Map<string, number>;
  /** The next position provides their view. */
  readonly #newOrigins = new Set<string>();

  constructor(keptMs: number, { missingOfOrigins, missingOfSenders, firstEpochs }: CoverageData, now: number) {
    // With a reserve, because a message arrives at servers at different times.
    this.#listedMs = 0.9 * LISTED_PERIODS * keptMs;
    this.#missingOfOrigins = new Map(missingOfOrigins);
    this.#missingOfSenders = new Map(missingOfSenders.map(([sender, number, ageMs]) => [sender, { number, at: now - ageMs }]));
    this.#firstEpochs = new Map(firstEpochs);
  }

  data(now: number): CoverageData {
    return {
      missingOfOrigins: [...this.#missingOfOrigins],
      missingOfSenders: [...this.#missingOfSenders].map(([sender, { number, at }]) => [sender, number, now - at]),
      firstEpochs: [...this.#firstEpochs],
    };
  }

  noteStamps(stamps: readonly Stamp[]): void {
    for (const [origin] of stamps) if (!this.#firstEpochs.has(origin)) this.#newOrigins.add(origin);
  }

  /** Called when the broker's position has another view or other origins. */
  notePosition({ epoch, last }: Position): void {
    for (const origin of [...this.#newOrigins, ...Object.keys(last)])
      if (!this.#firstEpochs.has(origin)) this.#firstEpochs.set(origin, epoch);
    this.#newOrigins.clear();
    for (const origin of this.#firstEpochs.keys()) {
      if (this.#firstEpochs.size <= ORIGINS_MAX) break;
      if (origin in last) continue;
      this.#firstEpochs.delete(origin);
      this.#missingOfOrigins.delete(origin);
    }
  }

  /** Called when nothing is left of an entry. */
  exclude({ stamps, server, number = Number.MAX_SAFE_INTEGER, at }: Numbers): void {
    for (const [origin, last] of stamps) this.#missingOfOrigins.set(origin, Math.max(last, this.#missingOfOrigins.get(origin) ?? 0));
    if (number >= (this.#missingOfSenders.get(server)?.number ?? 0)) this.#missingOfSenders.set(server, { number, at });
  }

  forgetOld(now: number): void {
    for (const [sender, { at }] of this.#missingOfSenders) if (now - at > this.#listedMs) this.#missingOfSenders.delete(sender);
  }

  includedIn(position: Position, now: number): Includes {
    const isOfBroker = hasOrigins(position);
    return ({ server, number, stamps, at }) => {
      const last = position.senders[server];
      if (last !== undefined && number !== undefined) return number <= last;
      if (isOfBroker) return stamps.some((stamp) => this.#has(position, stamp[0], stamp[1]));
      return now - at > this.#listedMs || (number === undefined ? undefined : false);
    };
  }

  /** Whether the archive has each message after the position, or a trace of it. */
  isCompleteAfter(position: Position, now: number): boolean {
    if (hasOrigins(position)) {
      let isComplete = this.#knows(position);
      this.#missingOfOrigins.forEach((number, origin) => (isComplete &&= this.#has(position, origin, number)));
      return isComplete;
    }
    this.forgetOld(now);
    return [...this.#missingOfSenders].every(([sender, { number }]) => number <= (position.senders[sender] ?? 0));
  }

  /** Whether `own` includes each message of the broker that `other` includes. */
  hasReached(own: Position, other: Position): boolean {
    if (!this.#knows(other)) return true; // waiting would not help
    for (const origin in other.last) if (!this.#has(own, origin, other.last[origin]!)) return false;
    for (const origin in own.last) if (this.#hasEnded(origin, other)) return false;
    return true;
  }

  #has(position: Position, origin: string, number: number): boolean {
    return number <= (position.last[origin] ?? 0) || (this.#hasEnded(origin, position) && this.#knows(position));
  }

  /** A position without a known origin may be from an earlier cluster, with views of its own. */
  #knows({ last }: Position): boolean {
    for (const origin in last) if (this.#firstEpochs.has(origin)) return true;
    return false;
  }

  /** An origin that a position does not list has either ended, with all its messages delivered, or appeared later. */
  #hasEnded(origin: string, { epoch, last }: Position): boolean {
    return !(origin in last) && (this.#firstEpochs.get(origin) ?? Infinity) <= epoch;
  }
}
