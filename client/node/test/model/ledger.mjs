// Compares the events that arrive in one session with its rights in the model.

import { inspect, isDeepStrictEqual } from 'node:util';
import { Fault } from './fault.mjs';

/** The adapter remembers this many changes of a session's rooms. */
const CHANGES_MAX = 16;
/** A replay of this many small events arrives before `connect`. */
const SHORT_REPLAY_EVENTS = 40;

export function argumentsOf({ number, binary, text, large }) {
  const more = { ...(binary && { bytes: Buffer.from([number, 255]) }), ...(large && { padding: 'ä'.repeat(5_000) }) };
  return ['news', { number, state: { isChanged: false }, ...more }, ...(text ? ['text'] : [])];
}

export class Ledger {
  #name;
  #session;
  #arrived = new Set();
  #lastOfSender = new Map();

  constructor(name, session) {
    [this.#name, this.#session] = [name, session];
  }

  /** The numbers of the events that must still arrive. */
  get missing() {
    return [...this.#session.rights].filter(([number, { isDue }]) => isDue && !this.#arrived.has(number)).map(([number]) => number);
  }

  get isTooFarBehind() {
    const { rights, changes } = this.#session;
    return this.missing.some((number) => changes - rights.get(number).changes >= CHANGES_MAX);
  }

  get #mayHaveLongReplay() {
    const { rights } = this.#session;
    return rights.size > SHORT_REPLAY_EVENTS || [...rights.values()].some(({ event }) => event.large);
  }

  /** `missed` are the events that were missing when the attempt began. */
  take({ args, isBeforeConnect }, { isLowered, missed }) {
    const number = args[1]?.number;
    const fault = (kind) => new Fault(kind, `${this.#name} got ${inspect(args, { breakLength: Infinity, maxStringLength: 100 })}`);
    const { event, isReplayable } = this.#session.rights.get(number) ?? {};
    if (!event) throw fault('leaked event');
    const sent = argumentsOf(event);
    const hasOffset = args.length > sent.length && typeof args.at(-1) === 'string' && !event.ack;
    if (!isDeepStrictEqual(hasOffset ? args.slice(0, -1) : args, sent)) throw fault('changed event');
    if (this.#arrived.has(number)) {
      if (isLowered && (isBeforeConnect || this.#mayHaveLongReplay) && isReplayable) return;
      throw fault('doubled event');
    }
    if (number < this.#lastOfSender.get(event.sender)) throw fault('reordered event');
    if (missed.includes(number) && !isBeforeConnect && !this.#mayHaveLongReplay) throw fault('replay after connect');
    this.#arrived.add(number);
    this.#lastOfSender.set(event.sender, number);
  }
}
