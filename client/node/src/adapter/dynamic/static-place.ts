// The place of this server's clients in the form of static servers (../recent.ts), so that they can recover at one. Pure.

import { type Place, textOfPlace } from '../recent.js';

export class StaticPlace {
  readonly #keptMs: number;
  /** A server that is only reported by others counts as ended. */
  readonly #last = new Map<string, { number: number; endedAt?: number; isReported?: true }>();

  constructor(keptMs: number) {
    this.#keptMs = keptMs;
  }

  get text(): string {
    return textOfPlace(new Map([...this.#last].map(([server, { number }]) => [server, number])));
  }

  /** This server has passed all events of another one up to this number. */
  note(server: string, number: number): void {
    const last = this.#last.get(server);
    if (last && last.endedAt === undefined) last.number = Math.max(last.number, number);
    else this.#last.set(server, { number });
  }

  /** Adopts the last events of servers that do not speak for themselves. */
  noteReported(place: Place, now: number): void {
    for (const [server, number] of place) {
      const last = this.#last.get(server);
      if (!last) this.#last.set(server, { number, endedAt: now, isReported: true });
      else if (last.isReported) last.number = Math.max(last.number, number);
    }
  }

  /** As `note`, for an event from a keeper: its server may have ended. */
  notePast(server: string, number: number, now: number): void {
    const last = this.#last.get(server);
    if (last) last.number = Math.max(last.number, number);
    else this.#last.set(server, { number, endedAt: now });
  }

  end(server: string, now: number): void {
    const last = this.#last.get(server);
    if (last) last.endedAt ??= now;
  }

  /** Static servers expect an ended server in places for twice the time of recovery. */
  forgetOld(now: number): void {
    for (const [server, { endedAt = now }] of this.#last) if (now - endedAt > 2 * this.#keptMs) this.#last.delete(server);
  }
}
