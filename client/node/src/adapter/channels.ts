// The subscriptions of all adapters on one client. Several can need the same name: two servers in one process, or a namespace that is
// closing and its successor. A subscription ends with its last holder.

import { randomBytes } from 'node:crypto';
import type { IoredisClient } from '../ioredis.js';

/** `isCopy`: its publisher has sent the message again, and this client has had it before. */
export type Receiver<What = Buffer> = (what: What, isCopy: boolean) => void;
type Kind = 'channel' | 'pattern';
type Replied = (error?: Error) => void;

interface Subscription {
  holders: Set<{ receive: Receiver | undefined }>;
  /** Until the broker has replied. */
  waiting: Replied[] | undefined;
  error?: Error | undefined;
}

/** One holder's share of a subscription. */
export interface Hold {
  isPending(): boolean;
  /** Calls back at the broker's reply, before any later message. The client reports a rejection. */
  onReply(replied: Replied): void;
  release(): void;
}

/** The events with which a client delivers messages. */
const MESSAGES = ['message', 'pmessage', 'smessage'].flatMap((event) => [event, `${event}Buffer`]);
const OWN_LISTENERS = 2;

const ofClients = new WeakMap<IoredisClient, Channels>();

export class Channels {
  /** The ids of all adapters on this client end with it: the broker counts them as one subscriber. */
  readonly id = randomBytes(4).toString('hex');
  /** When this client last changed its node, or the broker its nodes. */
  failoverAt = -Infinity;
  /** One for each adapter: whether it can handle a gap without the application. */
  readonly gapCovers = new Set<() => boolean>();
  readonly #sub: IoredisClient;
  readonly #all = { channel: new Map<string, Subscription>(), pattern: new Map<string, Subscription>() };

  static of(sub: IoredisClient): Channels {
    if (!ofClients.has(sub)) ofClients.set(sub, new Channels(sub));
    return ofClients.get(sub)!;
  }

  private constructor(sub: IoredisClient) {
    this.#sub = sub;
    const noteFailover = () => (this.failoverAt = performance.now());
    sub.on('resumed', noteFailover);
    if (sub.position.isKnown) sub.on('view', noteFailover);
    else sub.once('view', () => sub.on('view', noteFailover));
    sub.on('messageBuffer', (channel: Buffer, payload: Buffer) => this.#deliver('channel', channel.toString(), payload));
    sub.on('pmessageBuffer', (pattern: string, _channel: Buffer, payload: Buffer) => this.#deliver('pattern', pattern, payload));
    sub.isGapCovered = () =>
      MESSAGES.reduce((sum, event) => sum + sub.listenerCount(event), 0) === OWN_LISTENERS &&
      [...this.gapCovers].every((covers) => covers());
    sub.on('copy', (pattern: Buffer | null, channel: Buffer, payload: Buffer) =>
      this.#deliver(pattern ? 'pattern' : 'channel', String(pattern ?? channel), payload, true),
    );
  }

  hold(kind: Kind, name: string, receive?: Receiver): Hold {
    const subscription = this.#all[kind].get(name) ?? this.#subscribe(kind, name);
    const holder = { receive };
    subscription.holders.add(holder);
    return {
      isPending: () => subscription.waiting !== undefined,
      onReply: (replied) => (subscription.waiting ? subscription.waiting.push(replied) : replied(subscription.error)),
      release: () => {
        if (!subscription.holders.delete(holder) || subscription.holders.size > 0) return;
        this.#all[kind].delete(name);
        void (kind === 'channel' ? this.#sub.unsubscribe(name) : this.#sub.punsubscribe(name));
      },
    };
  }

  holders(channel: string): number {
    return this.#all.channel.get(channel)?.holders.size ?? 0;
  }

  #subscribe(kind: Kind, name: string): Subscription {
    const waiting: Replied[] = [];
    const subscription: Subscription = { holders: new Set(), waiting };
    this.#all[kind].set(name, subscription);
    this.#sub.subscribeTo(kind, [name], (error) => {
      Object.assign(subscription, { waiting: undefined, error });
      for (const replied of waiting.splice(0)) replied(error);
    });
    return subscription;
  }

  #deliver(kind: Kind, name: string, payload: Buffer, isCopy = false): void {
    this.#all[kind].get(name)?.holders.forEach(({ receive }) => receive?.(payload, isCopy));
  }
}

/** Resolves at the broker's reply: with the error, if it has rejected the subscription. */
export function replyTo(hold: Hold): Promise<Error | undefined> {
  return new Promise((resolve) => hold.onReply(resolve));
}

/** The pattern that matches only this text. */
export function escapePattern(text: string): string {
  return text.replace(/[\\*?[\]]/g, '\\$&');
}
