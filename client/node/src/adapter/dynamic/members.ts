// The modes of the other servers. A static server, such as one of an older version, needs every event on the common channel.

import { EventEmitter } from 'node:events';
import type { Peers } from '../peers.js';
import type { Message, Wire } from '../wire.js';

/** All dynamic servers subscribe to this channel, only to be counted. */
const DYNAMIC = 'dynamic';
/** A new server counts twice with this pause: a static server may just be reconnecting to the broker. */
const COUNT_MS = 1_000;
const COUNTS = 2;
/** Interval at which dead servers are removed. */
const CLEAN_MS = 30_000;

export class Members extends EventEmitter<{ added: [uid: string]; mixed: [] }> {
  readonly #wire: Wire;
  readonly #all = new Set<string>();
  readonly #static = new Set<string>();
  readonly #counting: NodeJS.Timeout;
  readonly #cleaning: NodeJS.Timeout;
  #isCounting = false;
  /** Consecutive counts at which all servers were dynamic. Servers that start later introduce themselves. */
  #counts = 0;

  constructor(wire: Wire, peers: Peers) {
    super();
    this.#wire = wire;
    // The client reports errors.
    wire.clients.sub.subscribe(wire.channel + DYNAMIC).then(
      () => this.#count(),
      () => {},
    );
    this.#counting = setInterval(() => void this.#count(), COUNT_MS).unref();
    this.#cleaning = setInterval(() => void peers.present().catch(() => {}), CLEAN_MS).unref();
  }

  /** Whether a static server is known. */
  get isMixed(): boolean {
    return this.#static.size > 0;
  }

  /** Whether it is certain that there is no static server. */
  get areAllDynamic(): boolean {
    return this.#counts >= COUNTS && !this.isMixed;
  }

  has(uid: string): boolean {
    return uid === this.#wire.uid || this.#all.has(uid);
  }

  note({ uid, dynamic }: Message): void {
    if (this.#all.has(uid)) return;
    this.#all.add(uid);
    if (!dynamic && this.#static.add(uid).size === 1) this.emit('mixed');
    this.emit('added', uid);
  }

  forget(uid: string): void {
    this.#all.delete(uid);
    this.#static.delete(uid);
  }

  close(): void {
    clearInterval(this.#counting);
    clearInterval(this.#cleaning);
    void this.#wire.clients.sub.unsubscribe(this.#wire.channel + DYNAMIC);
  }

  async #count(): Promise<void> {
    if (this.#isCounting) return;
    this.#isCounting = true;
    const listeners = await this.#wire.listeners([DYNAMIC]).catch(() => undefined);
    this.#isCounting = false;
    this.#counts = listeners && listeners.all > 0 && listeners.all === listeners.of(DYNAMIC) ? this.#counts + 1 : 0;
    if (this.#counts >= COUNTS) clearInterval(this.#counting);
  }
}
