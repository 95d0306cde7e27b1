// The position of this server.

import { setTimeout as pause } from 'node:timers/promises';
import { resultWithin } from '../../deadline.js';
import { replyTo } from '../channels.js';
import type { Message } from '../messages.js';
import type { Wire } from '../wire.js';
import { type Base, ShortOffsets, blankOffset } from './offsets.js';
import { type Position, type Stamp, nameOf } from './position.js';
import { Senders } from './senders.js';

/** Number of looks at the position while this server's node lags behind another one, the pause between them, and the timeout of each. */
const LOOKS_MAX = 5;
const LOOK_MS = 10;
const LOOK_MS_MAX = 1_000;

export class Progress {
  readonly name: string;
  readonly senders: Senders;
  readonly shortOffsets: ShortOffsets;
  /** False from the start and from a gap, until this server knows the others and a keeper. Its position means nothing meanwhile. */
  isValid = false;
  readonly #wire: Wire;
  /** Users who move together share one object. */
  #lastPosition: Position | undefined;
  #wasNumbered = true;
  #refreshing: Promise<void> | undefined;

  constructor(wire: Wire, keptMs: number, announce: (id: string, base: Base) => void) {
    this.#wire = wire;
    this.name = nameOf(wire.uid);
    this.senders = new Senders(keptMs);
    this.senders.note(this.name, 0);
    this.shortOffsets = new ShortOffsets(this.name, announce);
  }

  get position(): Position {
    const { epoch, last, isKnown } = this.#wire.clients.sub.position;
    if (!isKnown) return { epoch, last: {}, senders: this.senders.numbers };
    const known = this.#lastPosition;
    if (known?.epoch === epoch && known.senders[this.name] === this.#wire.number && areEqual(known.last, last)) return known;
    return (this.#lastPosition = { epoch, last: Object.fromEntries(last), senders: { [this.name]: this.#wire.number } });
  }

  get hasLongOffsets(): boolean {
    return !this.#wire.clients.sub.position.isKnown;
  }

  /** That of the message that the client is delivering; none at Redis. */
  get stamps(): Stamp[] {
    const { origin, last, isKnown } = this.#wire.clients.sub.position;
    return isKnown ? [[origin, last.get(origin) ?? 0]] : [];
  }

  offset(): string {
    if (!this.isValid) return blankOffset();
    if (this.hasLongOffsets) return this.#wasNumbered ? this.senders.offset : blankOffset();
    return this.shortOffsets.at(this.#wire.clients.sub.position, this.#wire.number, performance.now());
  }

  /** Called for each recoverable message, before it is applied. Those of other emitters can lack a number. */
  note({ uid, number, emitter, data }: Message): void {
    if (number !== undefined) this.senders.note(nameOf(uid), number, emitter && Date.now());
    if (data!['packet']) this.#wasNumbered = number !== undefined;
  }

  /** Waits until the position has a property. Returns false if this server is too far behind. */
  reach(isFarEnough: (own: Position) => boolean): Promise<boolean> | true {
    return isFarEnough(this.position) || this.#catchUp(isFarEnough);
  }

  async #catchUp(isFarEnough: (own: Position) => boolean): Promise<boolean> {
    for (let look = 0; !isFarEnough(this.position); look += 1) {
      if (look === LOOKS_MAX) return false;
      if (look > 1) await pause(LOOK_MS);
      await resultWithin(LOOK_MS_MAX, this.#sharedRefresh());
    }
    return true;
  }

  /** Asks the node for its position. A node sends it only once a second, and in reply to each new subscription. */
  async refresh(): Promise<void> {
    // A request that is already on its way may return an older position.
    await this.#refreshing;
    await this.#sharedRefresh();
  }

  #sharedRefresh(): Promise<void> {
    return (this.#refreshing ??= this.#ask());
  }

  async #ask(): Promise<void> {
    const hold = this.#wire.listen(`position#${crypto.randomUUID()}`);
    await replyTo(hold);
    hold.release();
    this.#refreshing = undefined;
  }
}

function areEqual(known: Record<string, number>, last: ReadonlyMap<string, number>): boolean {
  let count = 0;
  for (const origin in known) {
    if (known[origin] !== last.get(origin)) return false;
    count += 1;
  }
  return count === last.size;
}
