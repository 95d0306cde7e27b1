// A replay that can continue where its connection broke. Pure.
//
// Until the packet CONNECT, Socket.IO's client only buffers events. It keeps them if the connection breaks, but presents its old offset,
// and so gets them twice. A long replay therefore follows CONNECT, and each event has an offset with its place in the replay.

import type { MissedEvent } from './entry.js';

/** A shorter replay comes before CONNECT, as with Socket.IO's adapters: TCP sends that much without waiting for the client. */
const SHORT_BYTES_MAX = 8 * 1024;
/** The offset and the framing of an event. */
const EVENT_BYTES = 32;

export interface LongReplay {
  /** The replay's offsets begin with this. */
  id: string;
  /** The client's offset before the first attempt. */
  after: string;
  /** The offset with which this attempt began. */
  resumedAt: string;
  /** The sender of each event, as an index into `senders`. Keepers agree only on the order of one sender's events. */
  order: number[];
  senders: string[];
}

/** A client's offset, as an ordinary one and the events of a replay that it has got since. */
export class Resumption {
  readonly offset: string;
  readonly #presented: string;
  /** The sender of each of those events. */
  readonly #received: string[] = [];

  constructor(presented: string, last: LongReplay | undefined) {
    this.offset = this.#presented = presented;
    const count = /^\+\w+\.(\d+)$/.exec(presented)?.[1];
    if (!last || !count || presented === last.after || !(presented.startsWith(last.id) || presented === last.resumedAt)) return;
    this.offset = last.after;
    this.#received = last.order.slice(0, Number(count)).map((index) => last.senders[index]!);
  }

  /** Those of the events after `offset` that the client lacks. */
  lacking(events: MissedEvent[]): MissedEvent[] {
    if (this.#received.length === 0) return events;
    const counts = new Map<string, number>();
    for (const sender of this.#received) counts.set(sender, (counts.get(sender) ?? 0) + 1);
    return events.filter(({ server }) => {
      const count = counts.get(server) ?? 0;
      if (count > 0) counts.set(server, count - 1);
      return count === 0;
    });
  }

  /** Undefined if these events make a short replay. The rest of a long one is long, because its link is weak. */
  plan(lacking: readonly MissedEvent[]): LongReplay | undefined {
    if (this.#received.length === 0 && lacking.reduce((bytes, { body }) => bytes + EVENT_BYTES + body.length, 0) <= SHORT_BYTES_MAX)
      return undefined;
    const all = [...this.#received, ...lacking.map(({ server }) => server)];
    const indexes = new Map([...new Set(all)].map((sender, index) => [sender, index]));
    const order = all.map((sender) => indexes.get(sender)!);
    return {
      id: `+${crypto.randomUUID().slice(0, 8)}.`,
      after: this.offset,
      resumedAt: this.#presented,
      order,
      senders: [...indexes.keys()],
    };
  }
}

/** The offset of the event after which this many remain. */
export function offsetIn({ id, order }: LongReplay, remaining: number): string {
  return id + (order.length - remaining);
}
