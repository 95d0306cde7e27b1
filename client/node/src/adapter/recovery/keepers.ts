// Which servers are keepers: all static ones, or else two dynamic ones. Each server decides for itself, from the roles that all announce.
// No agreement is needed: a third keeper costs only time, and each keeper knows what it lacks.

import { setTimeout as pause } from 'node:timers/promises';
import { resultWithin } from '../../deadline.js';
import { textOf } from '../../error.js';
import { Duty } from './duty.js';
import type { Context } from './recovery.js';

/** One may be killed. */
const KEEPERS = 2;
/** Interval between checks whether the keepers are connected to the broker. */
const CHECK_MS = 1_000;
/** Servers that are far from becoming a keeper check only after this many intervals. */
const RARE_CHECK_TICKS = 10;
/** Number of checks for which a server waits for the introductions of the others, if it knows no keeper. */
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

/** Old dynamic servers have keepers of their own, and announce them as `role`. Their state can be copied. */
export interface Roles {
  keeper?: Role | null;
  role?: Role;
}

interface Listener {
  /** This server's role has changed. */
  announce(needsSessions: boolean): void;
  /** For the first time since `restart`, this server knows the others, and a keeper is ready. */
  found(): void;
}

type Server = Role & { uid: string };

export class Keepers {
  readonly role: Role = { startedAt: Date.now() };
  /** Only while this server is a keeper. */
  duty: Duty | undefined;
  readonly #context: Context;
  readonly #listener: Listener;
  readonly #others = new Map<string, Roles>();
  /** Those of them that are keepers. */
  readonly #ranked = new Set<string>();
  /** Servers without a connection to the broker at their last check. */
  readonly #absent = new Set<string>();
  readonly #timer = setInterval(() => this.#tick(), CHECK_MS).unref();
  #phase: 'subscribing' | 'meeting' | 'searching' | 'running' = 'subscribing';
  /** Intervals since the start, or since there were enough keepers. With each one, another server may step in for one that is stuck. */
  #shortChecks = 0;
  #ticks = 0;
  #checking: Promise<void> | undefined;
  #isDue = false;

  constructor(context: Context, listener: Listener) {
    this.#context = context;
    this.#listener = listener;
  }

  /** Whether there are other servers with recovery that are not closing. */
  get hasOthers(): boolean {
    return this.#present().some(({ isRetired }) => !isRetired);
  }

  /** Whether sessions depend on this server. */
  get isNeeded(): boolean {
    return this.duty !== undefined && !this.#isSpare() && (this.duty.keeper?.sessions.hasAny(Date.now()) ?? true);
  }

  /** The first keepers that answer, in the same order at all servers, and this server if it is one. Closing ones come last. */
  ready(): string[] {
    const ready = this.#withOwn(this.#present(this.#ranked)).filter(({ isReady }) => isReady);
    ready.sort((a, b) => Number(a.isRetired ?? false) - Number(b.isRetired ?? false) || byRank(a, b));
    return ready.map(({ uid }) => uid).filter((uid, index) => index <= KEEPERS || uid === this.#context.wire.uid);
  }

  /** Called before this server greets the others: at its start, and when it has missed messages. */
  restart(): void {
    this.#resign();
    for (const servers of [this.#others, this.#ranked, this.#absent]) servers.clear();
    this.#phase = 'meeting';
    this.#shortChecks = 0;
    queueMicrotask(() => void this.check());
  }

  introduced(uid: string, { keeper, role }: Roles): void {
    this.#others.set(uid, { keeper, role });
    this.#ranked[(keeper ?? role)?.rank === undefined ? 'delete' : 'add'](uid);
    this.#absent.delete(uid);
    if (this.#phase !== 'running' || (this.#context.routes && this.#keepers().length !== KEEPERS)) void this.check();
  }

  forget(uid: string): void {
    for (const servers of [this.#others, this.#ranked, this.#absent]) servers.delete(uid);
    this.#context.calls.abandon(uid);
    if (this.#phase !== 'running' || this.#keepers().length < KEEPERS) void this.check();
  }

  /** Returns a promise if this server must first pass on its state. With `expectsOthers`, it also waits for a server to appear. */
  close(expectsOthers: boolean): Promise<void> | undefined {
    clearInterval(this.#timer);
    this.role.isRetired = true;
    const isAwaited = this.hasOthers ? this.#staying().some(({ isReady }) => !isReady) : expectsOthers;
    if (!isAwaited || !this.duty?.keeper?.sessions.hasAny(Date.now())) return void this.#resign();
    this.#listener.announce(false);
    // Without a broker, there is no successor.
    const handover = this.#awaitSuccessor(expectsOthers).catch(() => {});
    return resultWithin(HANDOVER_MS_MAX, handover).then(() => this.#resign());
  }

  /** Finds dead keepers, and takes or gives up the duty. */
  check(): Promise<void> {
    this.#isDue = true;
    return (this.#checking ??= this.#checkWhileDue());
  }

  async #checkWhileDue(): Promise<void> {
    while (this.#isDue) {
      this.#isDue = false;
      await this.#decide().catch(() => {}); // the client reports a failure, and the next check follows
    }
    this.#checking = undefined;
  }

  #tick(): void {
    this.#ticks += 1;
    // A keeper has nothing to do when another one dies.
    if (this.role.isReady) return;
    const isCalm = this.#phase === 'running' && this.#shortChecks === 0 && !this.duty;
    if (isCalm && this.#ticks % RARE_CHECK_TICKS > 0 && !this.#isYoung()) return;
    if (!this.#checking) this.#shortChecks += 1;
    void this.check();
  }

  /** Whether this server may be next if the keepers die. */
  #isYoung(): boolean {
    let younger = 0;
    this.#others.forEach(({ keeper }, uid) => {
      if (keeper && keeper.startedAt > this.role.startedAt && !keeper.isRetired && !this.#absent.has(uid)) younger += 1;
    });
    return younger < 2 * KEEPERS;
  }

  async #decide(): Promise<void> {
    if (this.#phase === 'subscribing') return;
    const isMeeting = this.#phase === 'meeting';
    const knowsAll = await this.#look(isMeeting ? undefined : [...this.#ranked]);
    if (this.#phase === 'meeting') {
      // A server that has not introduced itself yet may be a keeper.
      const checksMax = this.ready().length > 0 ? 0 : STRANGER_CHECKS_MAX;
      if (!isMeeting || (!knowsAll && this.#shortChecks <= checksMax)) return;
      this.#phase = 'searching';
    }
    this.#search();
    const isShort = this.#keepers().length < KEEPERS;
    if (!isShort) this.#shortChecks = 0;
    else if (!this.duty && !isMeeting) await this.#look();
    if (this.role.isRetired) return;
    const isDynamic = this.#context.routes !== undefined;
    if (!this.duty && (!isDynamic || (isShort && this.#isNext()))) void this.#begin();
    else if (this.duty && isDynamic && this.#isSpare()) this.#resign();
  }

  #search(): void {
    if (this.#phase !== 'searching' || this.ready().length === 0) return;
    this.#phase = 'running';
    this.#listener.found();
  }

  #isSpare(): boolean {
    const own = { uid: this.#context.wire.uid, ...this.role };
    return this.#keepers().filter((other) => other.isReady && byRank(other, own) < 0).length >= KEEPERS;
  }

  #isNext(): boolean {
    const candidates = this.#staying()
      .filter(({ rank }) => rank === undefined)
      .sort((a, b) => b.startedAt - a.startedAt || byId(a, b));
    const needed = KEEPERS - this.#keepers().length;
    const chosen = candidates.slice(0, needed + Math.max(0, this.#shortChecks - 2));
    return needed > 0 && chosen.some(({ uid }) => uid === this.#context.wire.uid);
  }

  async #begin(): Promise<void> {
    const duty = (this.duty = new Duty(this.#context));
    this.role.rank = 1 + Math.max(0, ...[...this.#others.values()].map(({ keeper }) => keeper?.rank ?? 0));
    this.#listener.announce(false);
    try {
      const hasSessions = await duty.begin(() => this.#donors());
      if (this.duty !== duty) return;
      this.role.isReady = true;
      this.#listener.announce(!hasSessions);
      this.#search();
    } catch (error) {
      if (this.duty !== duty || (error as { code?: string }).code === 'CLOSED') return;
      this.#context.wire.report(
        'keeper',
        `this server cannot keep events for connectionStateRecovery: ${textOf(error)}; use Carillon with a user that has this right, or subscriptionMode "static"`,
      );
      this.role.isRetired = true;
      this.#resign();
    }
  }

  #donors(): string[] {
    const ready = this.#present().filter(({ isReady }) => isReady);
    const old = [...this.#others].filter(([uid, { role }]) => role?.isReady && !this.#absent.has(uid));
    return [...ready.sort(byRank).map(({ uid }) => uid), ...old.map(([uid]) => uid)];
  }

  #resign(): void {
    if (!this.duty) return;
    this.duty.end();
    this.duty = this.role.rank = this.role.isReady = undefined;
    this.#listener.announce(false);
  }

  async #awaitSuccessor(expectsOthers: boolean): Promise<void> {
    do {
      await this.#look();
      // The other keeper may be closing at the same moment. Its announcement arrives meanwhile.
      await pause(HANDOVER_CHECK_MS);
    } while (this.duty && (expectsOthers || this.hasOthers) && !this.#keepers().some(({ isReady }) => isReady));
  }

  /** Checks which of these servers are connected. Returns whether there are no others. */
  async #look(uids = [...this.#others.keys()]): Promise<boolean> {
    const { present, areAll } = await this.#context.wire.look(uids);
    for (const uid of uids) {
      if (present.has(uid) || !this.#others.has(uid)) {
        this.#absent.delete(uid);
      } else {
        this.#absent.add(uid);
        this.#context.calls.abandon(uid);
      }
    }
    return areAll;
  }

  #present(uids: Iterable<string> = this.#others.keys()): Server[] {
    return [...uids].flatMap((uid) => {
      const { keeper } = this.#others.get(uid)!;
      return keeper && !this.#absent.has(uid) ? [{ uid, ...keeper }] : [];
    });
  }

  #withOwn(others: Server[]): Server[] {
    return [{ uid: this.#context.wire.uid, ...this.role }, ...others];
  }

  #staying(): Server[] {
    return this.#withOwn(this.#present()).filter(({ isRetired }) => !isRetired);
  }

  #keepers(): Server[] {
    return this.#withOwn(this.#present(this.#ranked)).filter(({ rank, isRetired }) => rank !== undefined && !isRetired);
  }
}

function byRank(a: Server, b: Server): number {
  return a.rank! - b.rank! || byId(a, b);
}

function byId(a: Server, b: Server): number {
  return a.uid < b.uid ? -1 : 1;
}
