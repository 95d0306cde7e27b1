// The other servers of a namespace: what each one says about itself, and whether it is connected to the broker.

import { EventEmitter } from 'node:events';
import { setTimeout as pause } from 'node:timers/promises';
import { type Message, Type } from './messages.js';
import type { Wire } from './wire.js';

/** The version of the messages between adapters, since release 0.3.0. Earlier releases do not state one. */
export const VERSION = 3;
/** A live server reconnects to the broker within this time. */
export const RECONNECT_MS = 1_000;
/** A server is removed from the list after this time without a connection. When it returns, it introduces itself again. */
const GONE_MS = 30_000;
/** The broker counts an absent subscriber for 50 s. */
const COUNTED_MS_MAX = 60_000;
/** Number of requests for an introduction while servers are unknown, and the pause between them. */
const GREETINGS_MAX = 5;
const GREETING_MS = 20;
/** How long requests wait for a server that subscribes to the namespace and has not introduced itself, and the pause between checks. */
const STRANGER_MS_MAX = 5_000;
const STRANGER_CHECK_MS = 100;

/** The part that a server has in recovery. */
export interface Role {
  /** The youngest servers become keepers: a rolling update replaces them last. */
  startedAt: number;
  /** Only for keepers. A later one has a higher rank. */
  rank?: number;
  /** The keeper has copied the past, and answers. */
  isReady?: boolean;
  /** The server is closing, or cannot be a keeper. */
  isRetired?: boolean;
  /** The server only stores the sessions of this namespace, and has no users in it. */
  isStandby?: boolean;
}

interface Introduction {
  /** Null without recovery. */
  keeper?: Role | null;
}

export interface Peer {
  uid: string;
  isDynamic: boolean;
  introduction?: Introduction;
  /** The time at which it was found without a connection to the broker. */
  absentSince?: number;
}

interface Events {
  /** The list, an introduction or an absence may have changed. */
  changed: [];
  absent: [uid: string];
  /** A server has closed, or has been dead since `at`. */
  ended: [uid: string, at: number];
}

export class Peers extends EventEmitter<Events> {
  /** The servers for which questions wait: those of the last check, and those that may just be reconnecting to the broker. */
  expected: ReadonlySet<string> = new Set();
  /** At the last check, a server was connected to the broker that has not introduced itself. Any count of answers would be too low. */
  hasStrangers = false;
  /** A static server needs every event on the common channel. */
  hasStatic = false;
  readonly #wire: Wire;
  readonly #all = new Map<string, Peer>();
  /** Servers that have closed, and when. One that had no connection at that moment still counts at the broker, and is no stranger. */
  readonly #closed = new Map<string, number>();
  readonly #cleaning: NodeJS.Timeout;
  #checking: Promise<Set<string>> | undefined;
  #meeting: Promise<void> | undefined;

  /** The users of a dead server can recover for `keptMs`, so its death must be noticed sooner. */
  constructor(wire: Wire, keptMs = Infinity) {
    super();
    const intervalMs = Math.min(Math.max(keptMs, RECONNECT_MS) / 4, GONE_MS);
    // The client reports a failure.
    this.#cleaning = setInterval(() => this.size > 0 && this.present().catch(() => {}), intervalMs).unref();
    this.#wire = wire;
  }

  get size(): number {
    return this.#all.size;
  }

  get isChecking(): boolean {
    return this.#checking !== undefined || this.#meeting !== undefined;
  }

  all(): Peer[] {
    return [...this.#all.values()];
  }

  has(uid: string): boolean {
    return this.#all.has(uid);
  }

  /** For how long a server has been without a connection to the broker. */
  absentMs(uid: string): number {
    const since = this.#all.get(uid)?.absentSince;
    return since === undefined ? 0 : Date.now() - since;
  }

  /** Those without a connection to the broker for longer than this. */
  absent(ms: number): string[] {
    return [...this.#all.keys()].filter((uid) => this.absentMs(uid) > ms);
  }

  /** Called for each message of another server. Returns true for the first one. */
  note(message: Message): boolean {
    const { uid, dynamic, data } = message;
    const known = this.#all.get(uid);
    const peer = known ?? { uid, isDynamic: dynamic === true };
    if (known && known.absentSince === undefined && !isIntroduction(message)) return false;
    peer.absentSince = undefined;
    if (isIntroduction(message)) peer.introduction = this.#introductionIn(data);
    this.#all.set(uid, peer);
    this.#summarize();
    return !known;
  }

  /** A server of an earlier release counts as one without recovery. */
  #introductionIn(data: (Introduction & { version?: unknown }) | undefined): Introduction {
    if (!data || data.version !== undefined) return { keeper: data?.keeper };
    const problem = 'another server has the adapter of 0.2.0 or older, so users who move between it and this one cannot recover';
    this.#wire.report('release', `${problem}; update all servers to 0.3.0 first, or replace them all at once`);
    return { keeper: null };
  }

  noteClose(uid: string): void {
    const now = Date.now();
    for (const [other, at] of this.#closed) if (now - at > COUNTED_MS_MAX) this.#closed.delete(other);
    this.#closed.set(uid, now);
    this.#forget(uid);
  }

  #forget(uid: string): void {
    const at = Date.now() - this.absentMs(uid);
    this.#all.delete(uid);
    this.#summarize();
    this.emit('ended', uid, at);
  }

  /** Called after this server has missed messages, because roles may have changed. */
  forgetIntroductions(): void {
    for (const peer of this.#all.values()) peer.introduction = undefined;
    this.emit('changed');
  }

  /** Checks which of these servers are connected to the broker, and whether there are no further ones. */
  async look(peers: readonly Peer[]): ReturnType<Wire['look']> {
    const closed = [...this.#closed.keys()];
    const found = await this.#wire.look([...peers.map(({ uid }) => uid), ...closed]);
    for (const uid of closed) if (!found.present.delete(uid)) this.#closed.delete(uid);
    for (const peer of peers) {
      peer.absentSince = found.present.has(peer.uid) ? undefined : (peer.absentSince ?? Date.now());
      if (this.absentMs(peer.uid) > GONE_MS) this.#forget(peer.uid);
      else if (peer.absentSince !== undefined) this.emit('absent', peer.uid);
    }
    this.emit('changed');
    return found;
  }

  /** All servers that are connected to the broker. Concurrent calls share one check. */
  present(): Promise<Set<string>> {
    this.#checking ??= this.#check().finally(() => (this.#checking = undefined));
    return this.#checking;
  }

  /** As `present`, but it waits for strangers, such as a server whose event loop is blocked. */
  meet(): Promise<void> {
    return (this.#meeting ??= this.#meet().finally(() => (this.#meeting = undefined)));
  }

  async #meet(): Promise<void> {
    // Before its own subscription, this server would take another subscriber for itself.
    await this.#wire.subscribed;
    const endMs = performance.now() + STRANGER_MS_MAX;
    for (await this.present(); this.hasStrangers && performance.now() < endMs; await this.present()) await pause(STRANGER_CHECK_MS);
  }

  close(): void {
    clearInterval(this.#cleaning);
  }

  async #check(): Promise<Set<string>> {
    for (let attempt = 1; ; attempt += 1) {
      const peers = this.all();
      const { present, areAll } = await this.look(peers);
      // A new server may not have introduced itself yet.
      if (areAll || attempt === GREETINGS_MAX) {
        const uids = peers.filter(({ introduction }) => !introduction?.keeper?.isStandby).map(({ uid }) => uid);
        this.hasStrangers = !areAll;
        this.expected = new Set(uids.filter((uid) => this.has(uid) && this.absentMs(uid) < RECONNECT_MS));
        return present;
      }
      this.#wire.send({ type: Type.Greeting });
      await pause(GREETING_MS);
    }
  }

  /** Each event needs `hasStatic`, so it is not computed on demand. */
  #summarize(): void {
    this.hasStatic = this.all().some(({ isDynamic }) => !isDynamic);
    this.emit('changed');
  }
}

/** A greeting without data only requests introductions. */
export function isIntroduction({ type, data }: Message): boolean {
  return type === Type.Introduction || (type === Type.Greeting && data !== undefined);
}
