// An offset is a position as text. Each event carries one to its users, and a client presents the last one when it returns. Pure.
//
// A short offset is the id of a base, which its server has sent to the keepers, and the differences to it. Its length depends on the number
// of broker nodes. A long offset lists all senders, and serves at Redis.

import { randomBytes } from 'node:crypto';
import type { Position as BrokerPosition } from '../../position.js';
import type { Position } from './position.js';

const SHORT = /^\^[\w-]{8}(\.[0-9a-z]{1,3}){2,1025}$/;
const LONG = /^~[0-9a-z]+\.[0-9a-z]{1,10}(\.[0-9a-z]+\.[0-9a-z]{1,10})*$/;
/** Clients send offsets, so their length is limited. This is enough for hundreds of senders. */
export const OFFSET_CHARS_MAX = 10_000;
/** A difference has at most three characters. */
const DIFFERENCE_MAX = 36 ** 3 - 1;
/** A base is replaced after this time, long before the keepers drop it. */
const BASE_MS_MAX = 60_000;

/** A position of `server`, whose last own number was `events`. */
export interface Base extends Omit<Position, 'senders'> {
  server: string;
  events: number;
}

/** Undefined if the text is not an offset, or its base is unknown. */
export function positionOf(offset: string, baseOf?: (id: string) => Base | undefined): Position | undefined {
  const words = offset.slice(1).split('.');
  const numberAt = (index: number) => Number.parseInt(words[index]!, 36);
  if (LONG.test(offset)) {
    const senders = words.flatMap((name, index) => (index % 2 === 0 ? [[name, numberAt(index + 1)]] : []));
    return { epoch: 0, last: {}, senders: Object.fromEntries(senders) };
  }
  const base = SHORT.test(offset) && baseOf?.(words[0]!);
  if (!base || words.length !== 2 + Object.keys(base.last).length) return undefined;
  const last = { ...base.last };
  Object.keys(last).forEach((origin, index) => (last[origin]! += numberAt(2 + index)));
  return { epoch: base.epoch, last, senders: { [base.server]: base.events + numberAt(1) } };
}

export function longOffset(senders: Iterable<[string, { number: number }]>): string {
  let text = '';
  for (const [name, { number }] of senders) text += `${text ? '.' : '~'}${name}.${number.toString(36)}`;
  return text;
}

/** An offset that stands for no position. It is still of use if it is the last one that was sent to a user. */
export function blankOffset(): string {
  return `^${crypto.randomUUID().slice(-12)}`;
}

export class ShortOffsets {
  readonly #server: string;
  readonly #announce: (id: string, base: Base) => void;
  #current: { id: string; base: Base; origins: string[]; since: number } | undefined;

  constructor(server: string, announce: (id: string, base: Base) => void) {
    this.#server = server;
    this.#announce = announce;
  }

  /** The next offset has a new base. */
  reset(): void {
    this.#current = undefined;
  }

  at(position: BrokerPosition, events: number, now: number): string {
    const offset = this.#relative(position, events, now);
    if (offset) return offset;
    const base = { epoch: position.epoch, last: Object.fromEntries(position.last), server: this.#server, events };
    this.#current = { id: randomBytes(6).toString('base64url'), base, origins: Object.keys(base.last), since: now };
    this.#announce(this.#current.id, base);
    return this.#relative(position, events, now)!;
  }

  #relative({ epoch, last }: BrokerPosition, events: number, now: number): string | undefined {
    if (!this.#current) return undefined;
    const { id, base, origins, since } = this.#current;
    if (epoch !== base.epoch || last.size !== origins.length || events - base.events > DIFFERENCE_MAX || now - since > BASE_MS_MAX)
      return undefined;
    let text = `^${id}.${(events - base.events).toString(36)}`;
    for (const origin of origins) {
      const difference = (last.get(origin) ?? -1) - base.last[origin]!;
      if (difference < 0 || difference > DIFFERENCE_MAX) return undefined;
      text += `.${difference.toString(36)}`;
    }
    return text;
  }
}
