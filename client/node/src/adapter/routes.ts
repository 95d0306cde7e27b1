// The channels of rooms: those to which this server subscribes, and the one that carries an event.

import { setTimeout as pause } from 'node:timers/promises';
import type { Adapter, Room, SocketId } from 'socket.io-adapter';
import { type Hold, replyTo } from './channels.js';
import type { Message } from './messages.js';
import type { Peers } from './peers.js';
import { nameOfRoom, textOfRoom } from './room-name.js';
import type { Wire } from './wire.js';

/** The channels of rooms begin with this, after the common channel's name. */
export const ROOMS = 'room#';
/** The ids of Socket.IO. For clients of version 2, they follow the namespace. */
const SOCKET_ID = /^(\/.*#)?[\w-]{20}$/;
/** An empty room keeps its subscription for this time: a user who reloads the page needs it again. */
const LINGER_MS = 5_000;
/** Short enough that joins do not wait behind thousands of unsubscriptions. */
const EXPIRE_MS = 250;
/** All dynamic servers subscribe to this channel, only to be counted. */
const DYNAMIC = 'dynamic';
/** A new server counts twice with this pause: a static server may just be reconnecting to the broker. */
const COUNT_MS = 1_000;
const COUNTS = 2;

interface Subscription {
  holders: number;
  hold: Hold;
}

export class Routes {
  readonly #adapter: Adapter;
  readonly #wire: Wire;
  readonly #peers: Peers;
  readonly #receive: (message: Message) => void;
  readonly #subscriptions = new Map<string, Subscription>();
  /** Channels without holders, and rooms of a recent `socketsJoin`, each with its time. The oldest comes first. */
  readonly #idle = new Map<string, number>();
  readonly #joining = new Map<Room, number>();
  readonly #dynamic: Hold;
  /** Consecutive counts at which all servers were dynamic. Servers that start later introduce themselves. */
  #counts = 0;
  #timer: NodeJS.Timeout | undefined;
  #isClosed = false;

  constructor(adapter: Adapter, wire: Wire, peers: Peers, receive: (message: Message) => void) {
    this.#adapter = adapter;
    this.#wire = wire;
    this.#peers = peers;
    this.#receive = receive;
    adapter.on('join-room', (room: Room, id: SocketId) => isPrivate(room, id) || this.hold(room));
    adapter.on('leave-room', (room: Room, id: SocketId) => isPrivate(room, id) || this.release(room));
    this.#dynamic = wire.listen(DYNAMIC);
    void this.#countDynamic();
  }

  /** Whether it is certain that there is no static server. */
  get areAllDynamic(): boolean {
    return this.#counts === COUNTS && !this.#peers.hasStatic && !this.#isClosed;
  }

  /** The suffix of the channel for an event to these rooms; empty for the common channel. */
  of(rooms: readonly Room[]): string {
    const room = rooms[0]!;
    if (rooms.length !== 1 || !this.areAllDynamic || this.#joining.has(room)) return '';
    // The server of another socket is unknown here, and has no subscription for it.
    return SOCKET_ID.test(textOfRoom(room)) && !this.#adapter.sids.has(room) ? '' : channelOf(room);
  }

  /** Called for `socketsJoin`. The next events must reach servers that have not subscribed to these rooms yet. */
  expectJoins(rooms: readonly Room[]): void {
    for (const room of rooms) this.#linger(this.#joining, room);
  }

  /** Subscribes to a room until each holder has released it. */
  hold(room: Room): void {
    if (this.#isClosed) return;
    const channel = channelOf(room);
    (this.#subscriptions.get(channel) ?? this.#subscribe(channel)).holders += 1;
    this.#idle.delete(channel);
  }

  release(room: Room): void {
    const channel = channelOf(room);
    const subscription = this.#subscriptions.get(channel);
    if (subscription && --subscription.holders === 0) this.#linger(this.#idle, channel);
  }

  /** The subscription of a room, while the broker has not replied to it. */
  pending(room: Room): Hold | undefined {
    const hold = this.#subscriptions.get(channelOf(room))?.hold;
    return hold?.isPending() ? hold : undefined;
  }

  /** Resolves when the broker has replied for these rooms. Applications do not expect a join to fail, so it never rejects. */
  async confirmed(rooms: Iterable<Room>): Promise<void> {
    for (const room of rooms) {
      const hold = this.pending(room);
      if (hold) await replyTo(hold);
    }
  }

  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#timer);
    this.#unsubscribe([...this.#subscriptions.keys()]);
    this.#dynamic.release();
  }

  async #countDynamic(): Promise<void> {
    await replyTo(this.#dynamic);
    while (this.#counts < COUNTS && !this.#isClosed) {
      const listeners = await this.#wire.listeners([DYNAMIC]).catch(() => undefined);
      this.#counts = listeners && listeners.all > 0 && listeners.all === listeners.of(DYNAMIC) ? this.#counts + 1 : 0;
      await pause(COUNT_MS, undefined, { ref: false });
    }
  }

  #subscribe(channel: string): Subscription {
    // For recovery, the events of a room begin exactly at the reply.
    const hold: Hold = this.#wire.listen(channel, (message, isCopy) => isCopy || hold.isPending() || this.#receive(message));
    const subscription = { holders: 0, hold };
    this.#subscriptions.set(channel, subscription);
    return subscription;
  }

  #unsubscribe(channels: string[]): void {
    for (const channel of channels) {
      this.#subscriptions.get(channel)?.hold.release();
      this.#subscriptions.delete(channel);
      this.#idle.delete(channel);
    }
  }

  #linger(times: Map<string, number>, name: string): void {
    times.delete(name);
    times.set(name, performance.now());
    this.#timer ??= setTimeout(() => this.#expire(), EXPIRE_MS).unref();
  }

  #expire(): void {
    this.#unsubscribe(expired(this.#idle));
    for (const room of expired(this.#joining)) this.#joining.delete(room);
    this.#timer = this.#idle.size + this.#joining.size > 0 ? this.#timer?.refresh() : undefined;
  }
}

function channelOf(room: Room): string {
  return ROOMS + nameOfRoom(room);
}

function expired(times: Map<string, number>): string[] {
  const names: string[] = [];
  const limit = performance.now() - LINGER_MS;
  for (const [name, since] of times) {
    if (since > limit) break;
    names.push(name);
  }
  return names;
}

/** Events of other servers reach such a room through the common channel. */
export function isPrivate(room: Room, id: SocketId): boolean {
  return room === id && SOCKET_ID.test(id);
}
