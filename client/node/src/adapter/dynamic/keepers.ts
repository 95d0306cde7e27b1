// Which servers are keepers. Each server decides for itself, from the roles that all announce. No agreement is needed: a third keeper costs
// only time, and each keeper knows what it lacks.

import { setTimeout as pause } from 'node:timers/promises';
import { resultWithin } from '../../deadline.js';
import { textOf } from '../../error.js';
import type { Wire } from '../wire.js';
import type { Calls } from './calls.js';
import { Duty } from './duty.js';

/** One may be killed. */
const KEEPERS = 2;
/** Interval between checks whether the keepers are connected to the broker. */
const CHECK_MS = 1_000;
/** Number of checks for which a server waits for the introductions of the others. */
const STRANGER_CHECKS_MAX = 3;
/** How long the last keeper waits for a successor before it closes, and the interval of its checks. `drain` allows five seconds. */
const HANDOVER_MS_MAX = 4_500;
const HANDOVER_CHECK_MS = 50;

export interface Role {
  /** The youngest servers become keepers: a rolling update replaces them last. */
  startedAt: number;
  /** Only for keepers. A later one has a higher rank. */
  rank?: number;
  /** It has copied the past, and answers. */
  isReady?: boolean;
  /** It is closing, or cannot be a keeper. */
  isRetired?: boolean;
}

type Server = Role & { uid: string };

export class Keepers {
  readonly role: Role = { startedAt: Date.now() };
  /** Only while this server is a keeper. */
  duty: Duty | undefined;
  readonly #wire: Wire;
  readonly #calls: Calls;
  readonly #keptMs: number;
  readonly #announce: () => void;
  /** The other servers. Static ones have no role. */
  readonly #others = new Map<string, Server | undefined>();
  /** Servers without a connection to the broker at their last check. */
  readonly #absent = new Set<string>();
  readonly #timer: NodeJS.Timeout;
  /** Intervals since there were enough keepers. With each one, another server may step in for a candidate that is stuck. */
  #shortChecks = 0;
  #isChecking = false;
  #isDue = false;

  /** `announce` is called when `role` has changed. */
  constructor(wire: Wire, calls: Calls, keptMs: number, announce: () => void) {
    this.#wire = wire;
    this.#calls = calls;
    this.#keptMs = keptMs;
    this.#announce = announce;
    this.#timer = setInterval(() => {
      if (!this.#isChecking) this.#shortChecks += 1;
      void this.check();
    }, CHECK_MS).unref();
  }

  /** The keepers that answer, this server first and closing ones last. */
  ready(): string[] {
    const others = this.#present()
      .filter(({ isReady }) => isReady)
      .sort((a, b) => Number(a.isRetired ?? false) - Number(b.isRetired ?? false));
    return [...(this.role.isReady ? [this.#wire.uid] : []), ...others.map(({ uid }) => uid)];
  }

  introduced(uid: string, role: Role | undefined): void {
    this.#others.set(uid, role ? { uid, ...role } : this.#others.get(uid));
    this.#absent.delete(uid);
    if (this.#keepers().length !== KEEPERS) void this.check();
  }

  forget(uid: string): void {
    this.#others.delete(uid);
    this.#absent.delete(uid);
    this.#calls.abandon(uid);
    if (this.#keepers().length < KEEPERS) void this.check();
  }

  /** Drops this server's state as a keeper. */
  resign(): void {
    if (!this.duty) return;
    this.duty.end();
    this.duty = this.role.rank = this.role.isReady = undefined;
    this.#announce();
  }

  /** Returns a promise if this server must first pass on its state. */
  close(): Promise<void> | undefined {
    clearInterval(this.#timer);
    this.role.isRetired = true;
    if (!this.role.isReady) return void this.resign();
    this.#announce();
    // Without a broker, there is no successor.
    return resultWithin(
      HANDOVER_MS_MAX,
      this.#awaitSuccessor().catch(() => {}),
    ).then(() => this.resign());
  }

  async check(): Promise<void> {
    this.#isDue = true;
    if (this.#isChecking) return;
    this.#isChecking = true;
    while (this.#isDue) {
      this.#isDue = false;
      await this.#decide().catch(() => {}); // the client reports a failure, and the next check follows
    }
    this.#isChecking = false;
  }

  async #decide(): Promise<void> {
    await this.#look([...this.#others.keys()].filter((uid) => this.#others.get(uid)?.rank !== undefined));
    const keepers = this.#keepers().sort((a, b) => a.rank! - b.rank! || compareIds(a, b));
    if (keepers.length >= KEEPERS) this.#shortChecks = 0;
    if (this.role.isRetired) return;
    if (this.duty) {
      const earlier = keepers.slice(
        0,
        keepers.findIndex(({ uid }) => uid === this.#wire.uid),
      );
      if (earlier.filter(({ isReady }) => isReady).length >= KEEPERS) this.resign();
    } else if (keepers.length < KEEPERS) {
      const servers = await this.#look([...this.#others.keys()]);
      // A server that has not introduced itself yet may be a keeper.
      const knowsAll = servers === 1 + this.#others.size - this.#absent.size || this.#shortChecks > STRANGER_CHECKS_MAX;
      if (knowsAll && this.#isNext()) void this.#begin();
    }
  }

  #isNext(): boolean {
    const candidates = this.#staying()
      .filter(({ rank }) => rank === undefined)
      .sort((a, b) => b.startedAt - a.startedAt || compareIds(a, b));
    const needed = KEEPERS - this.#keepers().length;
    return needed > 0 && candidates.slice(0, needed + Math.max(0, this.#shortChecks - 2)).some(({ uid }) => uid === this.#wire.uid);
  }

  async #begin(): Promise<void> {
    const duty = (this.duty = new Duty(this.#wire, this.#calls, this.#keptMs));
    this.role.rank = 1 + Math.max(0, ...[...this.#others.values()].map((role) => role?.rank ?? 0));
    this.#announce();
    try {
      await duty.begin(() => this.ready());
      if (this.duty !== duty) return;
      this.role.isReady = true;
      this.#announce();
    } catch (error) {
      if (this.duty !== duty) return;
      this.#wire.report(
        'keeper',
        `this server cannot keep events for connectionStateRecovery: ${textOf(error)}; use Carillon with a user that has this right, or subscriptionMode "static"`,
      );
      this.role.isRetired = true;
      this.resign();
    }
  }

  async #awaitSuccessor(): Promise<void> {
    do {
      await this.#look([...this.#others.keys()]);
      // The other keeper may be closing at the same moment. Its announcement arrives meanwhile.
      await pause(HANDOVER_CHECK_MS);
    } while (this.duty && this.#staying().length > 0 && !this.#keepers().some(({ isReady }) => isReady));
  }

  /** Checks which of these servers are connected. Returns the number of all connected servers. */
  async #look(uids: string[]): Promise<number> {
    const listeners = await this.#wire.listeners(uids);
    for (const uid of uids) {
      if (listeners.of(uid) > 0 || !this.#others.has(uid)) {
        this.#absent.delete(uid);
      } else {
        this.#absent.add(uid);
        this.#calls.abandon(uid);
      }
    }
    return listeners.all;
  }

  #present(): Server[] {
    return [...this.#others.values()].filter((server): server is Server => server !== undefined && !this.#absent.has(server.uid));
  }

  #staying(): Server[] {
    return [{ uid: this.#wire.uid, ...this.role }, ...this.#present()].filter(({ isRetired }) => !isRetired);
  }

  #keepers(): Server[] {
    return this.#staying().filter(({ rank }) => rank !== undefined);
  }
}

function compareIds(a: Server, b: Server): number {
  return a.uid < b.uid ? -1 : 1;
}
