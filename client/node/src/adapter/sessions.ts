// The sessions of the clients of all servers. Pure.

import type { Session } from 'socket.io-adapter';

export interface SessionNews {
  /** The message contains all sessions of its sender; earlier ones are obsolete. */
  isAll?: boolean;
  live?: Session[];
  /** Sessions of disconnected clients that can recover. */
  ended?: Session[];
  /** Private ids of clients that cannot. */
  gone?: string[];
}

export interface KnownSession {
  session: Session;
  /** The server of the client. */
  owner: string;
  /** Time of the disconnect in milliseconds; undefined while the client is connected. */
  endedAt: number | undefined;
}

/** The sessions of the clients of all servers. */
export class Sessions {
  readonly #keptMs: number;
  readonly #all = new Map<string, KnownSession>();

  constructor(keptMs: number) {
    this.#keptMs = keptMs;
  }

  set(owner: string, session: Session, endedAt?: number): void {
    this.#all.set(session.pid, { session, owner, endedAt });
  }

  update(owner: string, { isAll = false, live = [], ended = [], gone = [] }: SessionNews, now: number): void {
    if (isAll) this.deleteAllOf(owner);
    for (const session of live) this.set(owner, session);
    for (const session of ended) this.set(owner, session, now);
    for (const pid of gone) this.#all.delete(pid);
  }

  all(): KnownSession[] {
    return [...this.#all.values()];
  }

  get(pid: string, now: number): KnownSession | undefined {
    const known = this.#all.get(pid);
    return known?.endedAt !== undefined && now - known.endedAt > this.#keptMs ? undefined : known;
  }

  deleteAllOf(owner: string): void {
    for (const { session } of this.of(owner)) this.#all.delete(session.pid);
  }

  /** Marks the clients of a dead server as disconnected. */
  endAllOf(owner: string, now: number): void {
    for (const known of this.of(owner)) known.endedAt ??= now;
  }

  /** The sessions of a server's clients. */
  of(owner: string): KnownSession[] {
    return this.all().filter((known) => known.owner === owner);
  }

  forgetOld(now: number): void {
    for (const [pid, { endedAt }] of this.#all) if (endedAt !== undefined && now - endedAt > this.#keptMs) this.#all.delete(pid);
  }
}
