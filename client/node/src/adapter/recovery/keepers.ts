// Which servers are keepers: all static ones, or else two dynamic ones. Each server decides for itself, from the roles that all announce.
// No agreement is needed: a third keeper costs only time, and each keeper knows what it lacks.

import { setTimeout as pause } from 'node:timers/promises';
import { textOf } from '../../error.js';
import { Handovers } from '../../handovers.js';
import type { Peer, Role } from '../peers.js';
import type { Context } from './context.js';
import { Recorder } from './recorder.js';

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

interface Listener {
  /** This server's role has changed. */
  announce(needsSessions: boolean): void;
  /** For the first time since `restart`, this server knows the others, and a keeper is ready. */
  found(): void;
}

type Server = Role & { uid: string };

export class Keepers {
  readonly role: Readonly<Role> = { startedAt: Date.now() };
  /** Only while this server is a keeper. */
  recorder: Recorder | undefined;
  readonly #context: Context;
  readonly #listener: Listener;
  readonly #timer = setInterval(() => this.#tick(), CHECK_MS).unref();
  #phase: 'subscribing' | 'meeting' | 'searching' | 'running' = 'subscribing';
  /** Intervals since the start, or since there were enough keepers. With each one, another server may step in for one that is stuck. */
  #shortChecks = 0;
  #ticks = 0;
  #checking: Promise<void> | undefined;
  #isDue = false;
  /** Each returning user needs both lists. */
  #ready: { ranked: string[]; nearest: string[] } | undefined;

  constructor(context: Context, listener: Listener) {
    this.#context = context;
    this.#listener = listener;
    if (context.isStandby) this.#change({ isStandby: true });
    context.peers.on('changed', () => (this.#ready = undefined));
  }

  /** Whether there are other servers with recovery that are not closing. */
  get #hasOthers(): boolean {
    return this.#present().some(({ isRetired }) => !isRetired);
  }

  /** Whether sessions depend on this server. */
  get isNeeded(): boolean {
    if (this.role.isStandby) {
      if (this.#phase !== 'running') return !this.role.isRetired;
      if (this.#keepers().some(({ isReady, isStandby }) => isReady && !isStandby)) return false;
    }
    return this.recorder !== undefined && !this.#isSpare() && (this.recorder.keeper?.sessions.hasAny(Date.now()) ?? true);
  }

  /** The first keepers that answer, in the same order at all servers, and this server if it is one. Closing ones come last. */
  ready(): readonly string[] {
    return (this.#ready ??= this.#findReady()).ranked;
  }

  /** As `ready`, but this server comes first. */
  nearest(): readonly string[] {
    return (this.#ready ??= this.#findReady()).nearest;
  }

  #findReady(): { ranked: string[]; nearest: string[] } {
    const own = this.#context.wire.uid;
    const ready = this.#withOwn(this.#present()).filter(({ isReady }) => isReady);
    ready.sort((a, b) => Number(a.isRetired ?? false) - Number(b.isRetired ?? false) || byRank(a, b));
    const ranked = ready.map(({ uid }) => uid).filter((uid, index) => index <= KEEPERS || uid === own);
    return { ranked, nearest: ranked.includes(own) ? [...new Set([own, ...ranked])] : ranked };
  }

  /** Called before this server greets the others: at its start, and when it has missed messages. */
  restart(): void {
    this.#resign();
    this.#context.peers.forgetIntroductions();
    this.#phase = 'meeting';
    this.#shortChecks = 0;
    queueMicrotask(() => void this.check());
  }

  /** Called when another server has introduced itself, or has ended. */
  review(): void {
    if (this.#phase !== 'running' || (this.#context.routes && this.#keepers().length !== KEEPERS)) void this.check();
  }

  /** Returns a promise if this server must first pass on its state. `invite` asks for a successor, and says whether one may come. */
  close(invite: (() => Promise<boolean>) | undefined): Promise<void> | undefined {
    clearInterval(this.#timer);
    this.#change({ isRetired: true });
    const isAwaited = invite !== undefined || this.#staying().some(({ isReady }) => !isReady);
    if (!isAwaited || !this.recorder?.keeper?.sessions.hasAny(Date.now())) return void this.#resign();
    this.#listener.announce(false);
    const handovers = Handovers.of(this.#context.adapter.nsp.server);
    const handover = handovers.run(() => this.#awaitSuccessor(invite));
    return handovers.waitFor(handover, HANDOVER_MS_MAX).then(() => this.#resign());
  }

  /** Finds dead keepers, and takes or gives up the role. */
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
    if (this.role.isReady) return this.#lookAtStarters();
    const isCalm = this.#phase === 'running' && this.#shortChecks === 0 && !this.recorder;
    if (isCalm && this.#ticks % RARE_CHECK_TICKS > 0 && !this.#isYoung()) return;
    if (!this.#checking) this.#shortChecks += 1;
    void this.check();
  }

  #lookAtStarters(): void {
    const starters = this.recorder?.keeper?.sessions.startersOfMoved();
    if (!starters?.size || !this.#context.wire.isConnected) return;
    // The client reports a failure.
    this.#look(({ uid }) => starters.has(uid)).catch(() => {});
  }

  /** Whether this server may be next if the keepers die. */
  #isYoung(): boolean {
    return this.#staying().filter(({ startedAt }) => startedAt > this.role.startedAt).length < 2 * KEEPERS;
  }

  async #decide(): Promise<void> {
    if (this.#phase === 'subscribing') return;
    const isMeeting = this.#phase === 'meeting';
    const knowsAll = await this.#look(isMeeting ? undefined : isRanked);
    if (this.#phase === 'meeting') {
      // A server that has not introduced itself yet may be a keeper.
      const checksMax = this.ready().length > 0 ? 0 : STRANGER_CHECKS_MAX;
      if (!isMeeting || (!knowsAll && this.#shortChecks <= checksMax)) return;
      this.#phase = 'searching';
    }
    this.#search();
    const isShort = this.#keepers().length < KEEPERS;
    if (!isShort) this.#shortChecks = 0;
    else if (!this.recorder && !isMeeting) await this.#look();
    if (this.role.isRetired) return;
    const isDynamic = this.#context.routes !== undefined;
    if (!this.recorder && (!isDynamic || (isShort && this.#isNext()))) void this.#begin();
    else if (this.recorder && isDynamic && this.#isSpare()) this.#resign();
  }

  #search(): void {
    if (this.#phase !== 'searching' || this.ready().length === 0) return;
    this.#phase = 'running';
    this.#listener.found();
  }

  #isSpare(): boolean {
    const own = serverOf(this.#context.wire.uid, this.role);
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
    const isAmongFirst = () => !this.role.isReady || this.ready().slice(0, KEEPERS).includes(this.#context.wire.uid);
    const recorder = (this.recorder = new Recorder(this.#context, isAmongFirst));
    this.#change({ rank: 1 + Math.max(0, ...this.#context.peers.all().map(({ introduction }) => introduction?.keeper?.rank ?? 0)) });
    this.#listener.announce(false);
    try {
      const hasSessions = await recorder.begin(() => this.#sources());
      if (this.recorder !== recorder) return;
      this.#change({ isReady: true });
      this.#listener.announce(!hasSessions);
      this.#search();
    } catch (error) {
      if (this.recorder !== recorder || (error as { code?: string }).code === 'CLOSED') return;
      this.#context.wire.report(
        'keeper',
        `this server cannot keep events for connectionStateRecovery: ${textOf(error)}; use Carillon with a user that has this right, or subscriptionMode "static"`,
      );
      this.#change({ isRetired: true });
      this.#resign();
    }
  }

  #change(role: Partial<Role>): void {
    Object.assign(this.role, role);
    this.#ready = undefined;
  }

  #sources(): string[] {
    const ready = this.#present().filter(({ isReady }) => isReady);
    return ready.sort(byRank).map(({ uid }) => uid);
  }

  #resign(): void {
    if (!this.recorder) return;
    this.recorder.end();
    this.recorder = undefined;
    this.#change({ rank: undefined, isReady: undefined });
    this.#listener.announce(false);
  }

  async #awaitSuccessor(invite: (() => Promise<boolean>) | undefined): Promise<boolean> {
    await this.#look();
    while (this.recorder && (this.#hasOthers || (await invite?.()))) {
      // The other keeper may be closing at the same moment. Its announcement arrives meanwhile.
      await pause(HANDOVER_CHECK_MS);
      await this.#look();
      if (this.#keepers().some(({ isReady }) => isReady)) return true;
    }
    return false;
  }

  /** Checks which of these servers are connected. Returns whether there are no others. */
  async #look(isChosen = ({ introduction }: Peer) => introduction !== undefined): Promise<boolean> {
    const { peers } = this.#context;
    return (await peers.look(peers.all().filter(isChosen))).areAll;
  }

  /** The other servers with recovery. */
  #present(): Server[] {
    const peers = this.#context.peers.all().filter(({ introduction, absentSince }) => introduction?.keeper && absentSince === undefined);
    return peers.map(({ uid, introduction }) => serverOf(uid, introduction!.keeper!));
  }

  #withOwn(others: Server[]): Server[] {
    return [serverOf(this.#context.wire.uid, this.role), ...others];
  }

  #staying(): Server[] {
    return this.#withOwn(this.#present()).filter(({ isRetired }) => !isRetired);
  }

  #keepers(): Server[] {
    return this.#staying().filter(({ rank }) => rank !== undefined);
  }
}

function serverOf(uid: string, { startedAt, rank, isReady, isRetired, isStandby }: Role): Server {
  return { uid, startedAt, rank, isReady, isRetired, isStandby };
}

function isRanked({ introduction }: Peer): boolean {
  return introduction?.keeper?.rank !== undefined;
}

function byRank(a: Server, b: Server): number {
  return a.rank! - b.rank! || byId(a, b);
}

function byId(a: Server, b: Server): number {
  return a.uid < b.uid ? -1 : 1;
}
