// The modes of the other servers. A static server needs every event on the common channel.

import { type Hold, replyTo } from './channels.js';
import { type Message, Type } from './messages.js';
import type { Wire } from './wire.js';

/** All dynamic servers subscribe to this channel, only to be counted. */
const DYNAMIC = 'dynamic';
/** A new server counts twice with this pause: a static server may just be reconnecting to the broker. */
const COUNT_MS = 1_000;
const COUNTS = 2;

export class Members {
  readonly #wire: Wire;
  readonly #all = new Set<string>();
  readonly #static = new Set<string>();
  readonly #oldStatic = new Set<string>();
  readonly #hold: Hold | undefined;
  readonly #counting: NodeJS.Timeout | undefined;
  #isCounting = false;
  /** Consecutive counts at which all servers were dynamic. Servers that start later introduce themselves. */
  #counts = 0;

  constructor(wire: Wire, isDynamic: boolean) {
    this.#wire = wire;
    if (!isDynamic) return;
    this.#hold = wire.listen(DYNAMIC);
    void replyTo(this.#hold).then(() => this.#count());
    this.#counting = setInterval(() => void this.#count(), COUNT_MS).unref();
  }

  /** Whether it is certain that there is no static server. */
  get areAllDynamic(): boolean {
    return this.#counts >= COUNTS && this.#static.size === 0;
  }

  /** Including this server. */
  get count(): number {
    return 1 + this.#all.size;
  }

  get hasDynamic(): boolean {
    return this.#hold !== undefined || this.#all.size > this.#static.size;
  }

  /** Whether there is a static server with recovery, of version 0.1.0 or older. */
  get hasOldStatic(): boolean {
    return this.#oldStatic.size > 0;
  }

  has(uid: string): boolean {
    return uid === this.#wire.uid || this.#all.has(uid);
  }

  /** Called for each message of another server. Returns true for the first one. */
  note({ uid, type, dynamic, data }: Message): boolean {
    const isIntroduction = type === Type.Greeting || type === Type.Introduction;
    if (isIntroduction && !dynamic && data && !('keeper' in data)) this.#oldStatic.add(uid);
    if (this.#all.has(uid)) return false;
    this.#all.add(uid);
    if (!dynamic) this.#static.add(uid);
    return true;
  }

  forget(uid: string): void {
    for (const servers of [this.#all, this.#static, this.#oldStatic]) servers.delete(uid);
  }

  close(): void {
    this.#counts = 0;
    clearInterval(this.#counting);
    this.#hold?.release();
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
