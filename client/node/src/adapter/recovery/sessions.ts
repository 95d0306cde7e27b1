// The sessions of the users of all servers, and which server holds each one. Pure.

import { isDeepStrictEqual } from 'node:util';
import type { Room } from 'socket.io-adapter';
import type { UnrecoveredReason } from '../../unrecovered.js';
import { clientOf } from '../wire.js';
import { difference } from './history.js';
import { type Change, type StoredSession, type SessionNews, siblingsOf, withChanges } from './session.js';

export interface KnownSession {
  session: StoredSession;
  /** The server that has reported it. */
  owner: string;
  /** Time of the disconnect in milliseconds; undefined while the user is connected. */
  endedAt: number | undefined;
  /** The server at which the user is connecting. */
  claimer?: string;
  /** Applied only when the session is needed, so that a change costs no more than its size. */
  changes?: Change[];
  /** Only in the copy for a new keeper: the server at which the handler of `connection` may still be at work. */
  starter?: string;
}

export interface Claim {
  pid: string;
  /** Servers that were asked to release the session: those that have answered, and those that have not. */
  released: string[];
  silent: string[];
}

export interface Holder {
  holder: string;
}

export class Sessions {
  readonly #keptMs: number;
  readonly #evict: (known: KnownSession) => void;
  readonly #announceEnd: (pid: string, reason: UnrecoveredReason) => void;
  readonly #all = new Map<string, KnownSession>();
  /** A late report must not revive them. Only an expired one can return, with a server that seemed dead. */
  readonly #gone = new Map<string, { reason: UnrecoveredReason; at: number }>();
  /** Sessions as they were taken from a silent server. */
  readonly #taken = new Map<string, KnownSession>();
  readonly #withSiblings = new Set<string>();
  /** The server at which the handler of `connection` may still be at work, also if the user has moved since. */
  readonly #starters = new Map<string, string>();

  /**
   * `evict` is called for a server that still has a socket of a session that it has lost, and `announceEnd` for an end that
   * other keepers may not know. They would let the user recover, and this one would evict them, for ever.
   */
  constructor(keptMs: number, evict: (known: KnownSession) => void, announceEnd: (pid: string, reason: UnrecoveredReason) => void) {
    this.#announceEnd = announceEnd;
    this.#keptMs = keptMs;
    this.#evict = (known) => known.endedAt === undefined && evict(known);
  }

  all(): KnownSession[] {
    return Array.from(this.#all, ([pid, known]) => ({ ...upToDate(known), starter: this.#starters.get(pid) }));
  }

  /** The servers on which sessions depend. */
  servers(): Set<string> {
    return new Set([...Array.from(this.#all.values(), ({ owner }) => owner), ...this.#starters.values()]);
  }

  /** The servers at which a handler may still be at work for a user who has moved. No claim would notice their death. */
  startersOfMoved(): Set<string> {
    return new Set([...this.#starters].flatMap(([pid, starter]) => (this.#all.get(pid)?.owner === starter ? [] : starter)));
  }

  get haveSiblings(): boolean {
    return this.#withSiblings.size > 0;
  }

  /** With `rooms`, only those that may be in one of them. */
  withSiblings(rooms: ReadonlySet<Room> | undefined): KnownSession[] {
    const isWanted = (room: Room) => rooms!.has(room);
    const found: KnownSession[] = [];
    for (const pid of this.#withSiblings) {
      const known = this.#all.get(pid);
      if (!known) continue;
      const own = known.session.rooms;
      if (!rooms || own.length === 0 || own.some(isWanted) || known.changes?.some((change) => change.rooms.some(isWanted)))
        found.push(upToDate(known));
    }
    return found;
  }

  hasAny(now: number): boolean {
    for (const pid of this.#all.keys()) if (this.get(pid, now)) return true;
    return false;
  }

  get(pid: string, now: number): KnownSession | undefined {
    const known = this.#all.get(pid);
    return now - (known?.endedAt ?? now) > this.#keptMs ? undefined : known;
  }

  update(
    owner: string,
    { isAll, live = [], changes = [], ended = [], starting = [], started = [], gone = [], reason = 'disconnected', closer }: SessionNews,
    now: number,
  ): void {
    if (isAll) for (const { session } of this.#liveAt(owner)) this.#all.delete(session.pid);
    for (const pid of isAll ? this.#startingAt(owner) : started) this.#starters.delete(pid);
    for (const session of live) this.set({ session, owner, endedAt: undefined }, now);
    for (const change of changes) this.#change(owner, change, now);
    for (const session of ended) this.set({ session, owner, endedAt: now }, now);
    // The session itself may follow later, from the server to which its user has moved.
    for (const pid of starting) if (!this.#hasEnded(pid)) this.#starters.set(pid, owner);
    for (const pid of gone) {
      // An eviction could overtake the command. The browser would then reconnect, as after a broken connection.
      const holder = this.#all.get(pid)?.owner;
      this.#end(pid, holder && clientOf(holder) === closer ? holder : owner, reason, now);
    }
  }

  set(next: KnownSession, now: number): void {
    const { session, owner } = next;
    const taken = this.#taken.get(session.pid);
    const known = this.#all.get(session.pid);
    if (this.#hasEnded(session.pid) && next.endedAt === undefined) this.#announceEnd(session.pid, this.#gone.get(session.pid)!.reason);
    // A silent server was alive, and knew more than it had reported. Or two servers have continued the session independently.
    const isFork = known && known.owner !== owner && known.session.stay.turn === session.stay.turn;
    const rival = taken && isSameTurn(taken, next) ? taken : isFork && upToDate(known);
    if (rival && !isSameState(rival.session, session)) this.#endInConflict(session.pid, owner, now);
    if (this.#hasEnded(session.pid) || (known && isOutdated(next, known))) return this.#evict(next);
    if (known && isSameTurn(known, next)) next.claimer = known.claimer;
    this.#all.set(session.pid, next);
    if (next.starter) this.#starters.set(session.pid, next.starter);
    this.#withSiblings[siblingsOf(session).length > 0 ? 'add' : 'delete'](session.pid);
    if (known && known.owner !== owner) this.#evict(known);
  }

  claim({ pid, released, silent }: Claim, by: string, now: number): StoredSession | Holder | UnrecoveredReason {
    const known = this.get(pid, now);
    if (!known) return this.#all.has(pid) ? 'expired' : (this.#gone.get(pid)?.reason ?? 'unknown');
    const { owner, claimer = by } = known;
    if (![by, ...released, ...silent].includes(claimer)) return { holder: claimer };
    const starter = this.#starters.get(pid) ?? by;
    if (starter !== by && !released.includes(starter)) {
      if (!silent.includes(starter)) return { holder: starter };
      this.#end(pid, starter, 'unfinished', now);
      return 'unfinished';
    }
    if (known.endedAt === undefined) {
      if (!silent.includes(owner)) return { holder: owner };
      known.endedAt = now;
      this.#taken.set(pid, upToDate(known));
    }
    known.claimer = by;
    return upToDate(known).session;
  }

  /** The users of a dead server are away. */
  endAllOf(owner: string, now: number): void {
    for (const known of this.#liveAt(owner)) known.endedAt = now;
    this.endStartsAt(owner, now);
  }

  /** The handlers of a server that is gone will never finish. */
  endStartsAt(server: string, now: number): void {
    for (const pid of this.#startingAt(server)) this.#end(pid, server, 'unfinished', now);
  }

  forgetOld(now: number): void {
    const isOld = ({ endedAt = now }: KnownSession) => now - endedAt > this.#keptMs;
    for (const [pid, known] of this.#all) if (isOld(known)) this.#end(pid, known.owner, 'expired', now);
    for (const [pid, known] of this.#taken) if (isOld(known)) this.#taken.delete(pid);
    for (const pid of this.#withSiblings) if (!this.#all.has(pid)) this.#withSiblings.delete(pid);
    for (const [pid, { at }] of this.#gone) if (now - at > this.#keptMs) this.#gone.delete(pid);
  }

  #liveAt(owner: string): KnownSession[] {
    return [...this.#all.values()].filter((known) => known.owner === owner && known.endedAt === undefined);
  }

  #startingAt(server: string): string[] {
    return [...this.#starters].flatMap(([pid, starter]) => (starter === server ? pid : []));
  }

  #change(owner: string, change: Change, now: number): void {
    const isFor = (known: KnownSession | undefined) => known?.owner === owner && known.session.stay.turn === change.turn;
    const known = this.#all.get(change.pid);
    const taken = this.#taken.get(change.pid);
    if (isFor(taken) && (change.rooms.length > 0 || change.data)) this.#endInConflict(change.pid, owner, now);
    else if (isFor(known)) (known!.changes ??= []).push(change);
    if (change.siblings && isFor(known)) this.#withSiblings.add(change.pid);
  }

  #endInConflict(pid: string, by: string, now: number): void {
    this.#taken.delete(pid);
    this.#end(pid, by, 'changed', now);
    this.#announceEnd(pid, 'changed');
  }

  #hasEnded(pid: string): boolean {
    return (this.#gone.get(pid)?.reason ?? 'expired') !== 'expired';
  }

  #end(pid: string, by: string, reason: UnrecoveredReason, now: number): void {
    const known = this.#all.get(pid);
    this.#all.delete(pid);
    this.#starters.delete(pid);
    if (!this.#hasEnded(pid)) this.#gone.set(pid, { reason, at: now });
    if (known && known.owner !== by) this.#evict(known);
  }
}

function upToDate(known: KnownSession): KnownSession {
  return known.changes ? { ...known, session: withChanges(known.session, known.changes), changes: undefined } : known;
}

function isSameState(a: StoredSession, b: StoredSession): boolean {
  return difference(a.rooms, b.rooms).length === 0 && isDeepStrictEqual(a.data, b.data) && a.stay.extras === b.stay.extras;
}

function isSameTurn(a: KnownSession, b: KnownSession): boolean {
  return a.owner === b.owner && a.session.stay.turn === b.session.stay.turn;
}

/** Two servers have the same turn if they have asked different keepers. All keepers then choose the same one. */
function isOutdated(next: KnownSession, known: KnownSession): boolean {
  const lead = known.session.stay.turn - next.session.stay.turn;
  return lead > 0 || (lead === 0 && known.owner < next.owner);
}
