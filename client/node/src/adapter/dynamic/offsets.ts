// The short text that each event carries to a client, and that the client presents when it returns. Pure.
//
// It stands for a mark. A server announces a complete mark to the keepers now and then, as a base. An offset is the id of the base and the
// differences to it, so its length depends on the number of broker nodes, not on that of the servers.

import { randomBytes } from 'node:crypto';
import type { Position } from '../../position.js';

/** Distinguishes offsets from strings of the application, and from the places of static servers. */
const SIGN = '^';
/** A difference has at most three characters. */
const DIFFERENCE_MAX = 36 ** 3 - 1;
/** A base is replaced after this time, long before the keepers drop it. */
const BASE_MS_MAX = 60_000;

/** The last message of each origin of the broker, in the view `epoch` (docs/RESUME.md). */
export interface Cut {
  epoch: number;
  last: Record<string, number>;
}

/** All that a server has delivered: the broker's messages up to a cut, and its own events, which do not wait for the broker. */
export interface Mark extends Cut {
  server: string;
  events: number;
}

export function cutOf({ epoch, last }: Position): Cut {
  return { epoch, last: Object.fromEntries(last) };
}

export function isOffset(text: string): boolean {
  return /^\^[\w-]{8}(\.[0-9a-z]{1,3}){2,1025}$/.test(text);
}

/** Undefined if the base is unknown or does not fit. */
export function markOf(offset: string, bases: ReadonlyMap<string, Mark>): Mark | undefined {
  const [id, ...words] = offset.slice(SIGN.length).split('.');
  const [base, [events, ...differences]] = [bases.get(id!), words.map((word) => Number.parseInt(word, 36))];
  if (!base || differences.length !== Object.keys(base.last).length) return undefined;
  const last = Object.fromEntries(Object.entries(base.last).map(([origin, number], index) => [origin, number + differences[index]!]));
  return { ...base, events: base.events + events!, last };
}

export class Offsets {
  readonly #server: string;
  readonly #announce: (id: string, base: Mark) => void;
  #base: { id: string; mark: Mark; origins: [string, number][]; since: number } | undefined;

  constructor(server: string, announce: (id: string, base: Mark) => void) {
    this.#server = server;
    this.#announce = announce;
  }

  /** The next offset has a new base. */
  reset(): void {
    this.#base = undefined;
  }

  at(position: Position, events: number, now: number): string {
    const offset = this.#relative(position, events, now);
    if (offset) return offset;
    const mark = { ...cutOf(position), server: this.#server, events };
    this.#base = { id: randomBytes(6).toString('base64url'), mark, origins: Object.entries(mark.last), since: now };
    this.#announce(this.#base.id, mark);
    return this.#relative(position, events, now)!;
  }

  #relative({ epoch, last }: Position, events: number, now: number): string | undefined {
    if (!this.#base) return undefined;
    const { id, mark, origins, since } = this.#base;
    if (epoch !== mark.epoch || last.size !== origins.length || events - mark.events > DIFFERENCE_MAX || now - since > BASE_MS_MAX)
      return undefined;
    let text = `${SIGN}${id}.${(events - mark.events).toString(36)}`;
    for (const [origin, number] of origins) {
      const difference = (last.get(origin) ?? -1) - number;
      if (difference < 0 || difference > DIFFERENCE_MAX) return undefined;
      text += `.${difference.toString(36)}`;
    }
    return text;
  }
}
