// A child namespace exists only at the servers of its users. When the last of them closes, another server stores the sessions in a standby:
// an adapter without users. A real namespace would not do, because only the application decides who may create one.

import { Type } from '../messages.js';
import type { Peer, Peers } from '../peers.js';
import { type Namespace, emptyNamespace } from '../socket-io.js';
import type { Wire } from '../wire.js';

/** Interval between checks whether a standby is still needed. */
const REVIEW_MS = 500;
/** The next server is invited if one does not appear within this time. */
const INVITE_MS = 500;

interface Standby {
  isNeeded: boolean;
  close(): Promise<void>;
}

/** Belongs to the main namespace, which all servers have. */
export class Standbys {
  readonly #server: Namespace['server'];
  readonly #wire: Wire;
  readonly #peers: Peers;
  readonly #create: (namespace: Namespace) => Standby;
  readonly #open = new Map<string, Standby>();
  readonly #closing = new Set<Promise<unknown>>();
  readonly #reviewing = setInterval(() => this.#closeAll(({ isNeeded }) => !isNeeded), REVIEW_MS).unref();
  #isClosed = false;

  constructor({ server }: Namespace, wire: Wire, peers: Peers, create: (namespace: Namespace) => Standby) {
    this.#server = server;
    this.#wire = wire;
    this.#peers = peers;
    this.#create = create;
  }

  open(name: string): void {
    if (!this.#isClosed && !this.#open.has(name)) this.#open.set(name, this.#create(emptyNamespace(name, this.#server)));
  }

  /** For a closing namespace of this server: a function that invites the others in turn, and says whether one may still come. */
  invitationTo(namespace: string): (() => Promise<boolean>) | undefined {
    if (this.#others().length === 0) return undefined;
    let invitations = 0;
    let nextMs = 0;
    return async () => {
      if (performance.now() < nextMs) return true;
      await this.#peers.look(this.#peers.all());
      nextMs = performance.now() + INVITE_MS;
      const others = this.#others().filter(({ absentSince }) => absentSince === undefined || this.#wire.isInFailover);
      if (others.length === 0) return false;
      this.#wire.sendToNamespace('/', { type: Type.Standby, data: { namespace } }, others[invitations++ % others.length]!.uid);
      return true;
    };
  }

  /** Resolves when each standby has passed on its sessions. */
  close(): Promise<unknown> {
    this.#isClosed = true;
    clearInterval(this.#reviewing);
    this.#closeAll(() => true);
    return Promise.all(this.#closing);
  }

  #closeAll(isDue: (standby: Standby) => boolean): void {
    for (const [name, standby] of this.#open) {
      if (!isDue(standby)) continue;
      this.#open.delete(name);
      const closed: Promise<unknown> = standby.close().then(() => this.#closing.delete(closed));
      this.#closing.add(closed);
    }
  }

  /** The youngest first: a rolling update replaces it last. */
  #others(): Peer[] {
    const others = this.#peers.all().filter(({ introduction }) => introduction?.keeper && !introduction.keeper.isRetired);
    return others.sort((a, b) => b.introduction!.keeper!.startedAt - a.introduction!.keeper!.startedAt);
  }
}
