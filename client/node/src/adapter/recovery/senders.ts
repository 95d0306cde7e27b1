// The last number of each server and emitter, for long offsets. Pure.

import { longOffset, positionOf } from './offsets.js';

/** A sender stays in offsets for this many times `maxDisconnectionDuration` after its end. */
export const LISTED_PERIODS = 2;

/** What a server tells a new one: its long offset, and how long ago senders in it have ended. */
export interface SendersReport {
  place?: string;
  endedMs?: Record<string, number>;
}

export class Senders {
  readonly #keptMs: number;
  readonly #all = new Map<string, { number: number; endedAt: number | undefined; isReported?: boolean }>();

  constructor(keptMs: number) {
    this.#keptMs = keptMs;
  }

  get offset(): string {
    return longOffset(this.#all);
  }

  get numbers(): Record<string, number> {
    return Object.fromEntries([...this.#all].map(([name, { number }]) => [name, number]));
  }

  /** This server has passed all messages of a sender up to this number. An emitter counts as ended after each one. */
  note(name: string, number: number, endedAt?: number): void {
    const last = this.#all.get(name);
    if (!last || last.isReported) return void this.#all.set(name, { number, endedAt });
    last.number = Math.max(last.number, number);
    last.endedAt = endedAt;
  }

  /** As `note`, for an event from a keeper: its sender may have ended. */
  notePast(name: string, number: number, now: number): void {
    const last = this.#all.get(name);
    if (last) last.number = Math.max(last.number, number);
    else this.note(name, number, now);
  }

  end(name: string, now: number): void {
    const last = this.#all.get(name);
    if (last) last.endedAt ??= now;
  }

  /** For an archive that begins now. */
  list(now: number): [name: string, number: number, ageMs: number][] {
    return [...this.#all].map(([name, { number, endedAt = now }]) => [name, number, now - endedAt]);
  }

  report(now: number): SendersReport {
    const ages = [...this.#all].flatMap(([name, { endedAt }]) => (endedAt === undefined ? [] : [[name, now - endedAt]]));
    return { place: this.offset, endedMs: Object.fromEntries(ages) };
  }

  /** Adopts senders that do not speak for themselves. Without their ages, each new server would keep them for the full time again. */
  adopt({ place = '', endedMs = {} }: SendersReport, now: number): void {
    for (const [name, number] of Object.entries(positionOf(place)?.senders ?? {})) {
      const last = this.#all.get(name);
      if (last && !(last.isReported && last.number < number)) continue;
      this.#all.set(name, { number, endedAt: now - (endedMs[name] ?? 0), isReported: true });
    }
    this.forgetOld(now);
  }

  /** After a gap, other servers know the numbers better. */
  doubt(): void {
    for (const last of this.#all.values()) last.isReported = last.endedAt !== undefined;
  }

  forgetOld(now: number): void {
    for (const [name, { endedAt = now }] of this.#all) if (now - endedAt > LISTED_PERIODS * this.#keptMs) this.#all.delete(name);
  }
}
