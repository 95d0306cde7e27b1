// The sessions of the users of all servers, and which server holds each one. Pure.

import type { Room, SocketId } from 'socket.io-adapter';
import { difference } from './history.js';

export interface Session {
  sid: SocketId;
  pid: string;
  rooms: Room[];
  data: unknown;
  /** After the end of the connection: its sessions in other namespaces. */
  siblings?: [namespace: string, pid: string][];
  /** Old servers do not write this, but can repeat that of the previous server. */
  stay?: {
    server: string;
    /** Grows with each recovery. Reports of two servers can arrive in either order. */
    turn: number;
    /** A `History` in JSON, which needs less memory. Empty if the server does not know its position. */
    history: string;
  };
}

export interface SessionNews {
  /** The sender holds no sessions but those in this and the next messages. */
  isAll?: boolean;
  live?: Session[];
  /** Sessions of users who are away. */
  ended?: Session[];
  /** Private ids of sessions that have ended for good, or with `isUnencodable` until their next report. */
  gone?: string[];
  isUnencodable?: boolean;
}

export interface KnownSession {
  session: Session;
  /** The server that has reported it. */
  owner: string;
  /** Time of the disconnect in milliseconds; undefined while the user is connected. */
  endedAt: number | undefined;
  /** The server at which the user is connecting. */
  claimer?: string;
}

export interface Claim {
  pid: string;
  /** Servers that were asked to release the session: those that have answered, and those that have not. */
  released: string[];
  silent: string[];
}

export interface Holder {
  holder: string;
  isOld: boolean;
}

export function turnOf({ stay }: Session): number {
  return stay?.turn ?? 0;
}

export class Sessions {
  readonly #keptMs: number;
  readonly #evict: (known: KnownSession) => void;
  readonly #all = new Map<string, KnownSession>();
  /** With the time of their end. A late report must not revive them. */
  readonly #gone = new Map<string, number>();
  /** Sessions as they were taken from a silent server. */
  readonly #taken = new Map<string, KnownSession>();
  readonly #withSiblings = new Set<string>();

  /** `evict` is called for a server that still has a socket of a session that it has lost. */
  constructor(keptMs: number, evict: (known: KnownSession) => void) {
    this.#keptMs = keptMs;
    this.#evict = (known) => known.endedAt === undefined && evict(known);
  }

  all(): KnownSession[] {
    return [...this.#all.values()];
  }

  absentWithSiblings(): Session[] {
    return [...this.#withSiblings].flatMap((pid) => this.#all.get(pid)?.session ?? []);
  }

  hasAny(now: number): boolean {
    for (const pid of this.#all.keys()) if (this.get(pid, now)) return true;
    return false;
  }

  get(pid: string, now: number): KnownSession | undefined {
    const known = this.#all.get(pid);
    return now - (known?.endedAt ?? now) > this.#keptMs ? undefined : known;
  }

  update(owner: string, { isAll, live = [], ended = [], gone = [], isUnencodable }: SessionNews, now: number): void {
    if (isAll) for (const { session } of this.#liveAt(owner)) this.#all.delete(session.pid);
    for (const session of live) this.set({ session, owner, endedAt: undefined }, now);
    for (const session of ended) this.set({ session, owner, endedAt: now }, now);
    for (const pid of gone) {
      if (isUnencodable) this.#all.delete(pid);
      else this.#end(pid, owner, now);
    }
  }

  set(next: KnownSession, now: number): void {
    const { session, owner } = next;
    if (session.stay?.server !== owner) session.stay = undefined;
    const taken = this.#taken.get(session.pid);
    // The silent server was alive, and knew more than it had reported.
    if (taken && isSameStay(taken, next) && difference(taken.session.rooms, session.rooms).length > 0) this.#end(session.pid, owner, now);
    const known = this.#all.get(session.pid);
    if (this.#gone.has(session.pid) || (known && isOutdated(next, known))) return this.#evict(next);
    if (known && isSameStay(known, next)) next.claimer = known.claimer;
    this.#all.set(session.pid, next);
    this.#withSiblings[session.siblings ? 'add' : 'delete'](session.pid);
    if (known && known.owner !== owner) this.#evict(known);
  }

  claim({ pid, released, silent }: Claim, by: string, now: number): Session | Holder | 'ended' | 'unknown' {
    const known = this.get(pid, now);
    if (!known) return this.#gone.has(pid) ? 'ended' : 'unknown';
    const { session, owner, claimer = by } = known;
    if (![by, ...released, ...silent].includes(claimer)) return { holder: claimer, isOld: false };
    if (known.endedAt === undefined) {
      if (!silent.includes(owner)) return { holder: owner, isOld: !session.stay };
      known.endedAt = now;
      this.#taken.set(pid, known);
    }
    known.claimer = by;
    return session;
  }

  /** The users of a dead server are away. */
  endAllOf(owner: string, now: number): void {
    for (const known of this.#liveAt(owner)) known.endedAt = now;
  }

  forgetOld(now: number): void {
    for (const sessions of [this.#all, this.#taken])
      for (const [pid, { endedAt = now }] of sessions) if (now - endedAt > this.#keptMs) sessions.delete(pid);
    for (const pid of this.#withSiblings) if (!this.#all.has(pid)) this.#withSiblings.delete(pid);
    for (const [pid, at] of this.#gone) if (now - at > this.#keptMs) this.#gone.delete(pid);
  }

  #liveAt(owner: string): KnownSession[] {
    return this.all().filter((known) => known.owner === owner && known.endedAt === undefined);
  }

  #end(pid: string, by: string, now: number): void {
    const known = this.#all.get(pid);
    this.#all.delete(pid);
    this.#gone.set(pid, now);
    if (known && known.owner !== by) this.#evict(known);
  }
}

function isSameStay(a: KnownSession, b: KnownSession): boolean {
  return a.owner === b.owner && turnOf(a.session) === turnOf(b.session);
}

/** Two servers have the same turn if they have asked different keepers. All keepers then choose the same one. */
function isOutdated(next: KnownSession, known: KnownSession): boolean {
  const lead = turnOf(known.session) - turnOf(next.session);
  return next.session.stay !== undefined && (lead > 0 || (lead === 0 && known.owner < next.owner));
}
