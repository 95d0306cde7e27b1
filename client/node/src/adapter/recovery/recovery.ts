// Connection state recovery for one namespace. ../DESIGN.md explains how the parts work together.

import { setTimeout as pause } from 'node:timers/promises';
import type { BroadcastOptions } from 'socket.io-adapter';
import { Publications } from '../../publications.js';
import { EVENT_PACKET, type Message, type Packet, Type } from '../messages.js';
import { VERSION, isIntroduction } from '../peers.js';
import { ROOMS } from '../routes.js';
import { Arrivals } from './arrivals.js';
import { Calls } from './calls.js';
import type { Context } from './context.js';
import { Keepers } from './keepers.js';
import { OwnSessions } from './own-sessions.js';
import { nameOf } from './position.js';
import { Progress } from './progress.js';
import type { RequestOf } from './protocol.js';
import { COPY_MS } from './replay.js';
import { Returns } from './returns.js';
import type { SessionNews } from './session.js';

/**
 * The first users of a namespace wait for a valid position, without which they could not recover. That normally takes some milliseconds.
 * They wait for at most ten seconds, and for one second without a broker.
 */
const START_CHECK_MS = 250;
const START_CHECKS_MAX = 40;
const OFFLINE_CHECKS_MAX = 4;

export class Recovery {
  readonly own: OwnSessions;
  readonly arrivals: Arrivals;
  readonly keepers: Keepers;
  readonly #returns: Returns;
  readonly #context: Context;
  /** The client drops copies only while the broker numbers its messages. */
  readonly #passed = new Publications();
  readonly #cleaning = setInterval(() => this.#forgetOld(), COPY_MS).unref();
  readonly #started = Promise.withResolvers<void>();
  #restarts = 0;

  constructor(parts: Omit<Context, 'progress' | 'calls'>) {
    const { wire, peers, keptMs } = parts;
    const progress = new Progress(wire, keptMs, (id, base) => {
      wire.send({ type: Type.Base, data: { id, base } }, this.keepersChannel);
      this.keepers.recorder?.takeBase(id, base);
    });
    const calls = new Calls(wire, peers, {
      keeper: () => this.keepers.recorder?.keeper,
      release: (request) => this.#release(request),
      doubt: () => void this.keepers.check(),
    });
    const context = (this.#context = { ...parts, progress, calls });
    const report = (news: SessionNews) => this.#report(news);
    this.keepers = new Keepers(context, { announce: (needs) => this.#announce(needs), found: () => void this.#validate() });
    this.own = new OwnSessions(context, report);
    this.#returns = new Returns(context, this.keepers, this.own, report);
    this.arrivals = new Arrivals(context, this.own, this.#returns, this.#started.promise);
    peers.on('ended', (uid, at) => this.#serverEnded(uid, at));
    peers.on('absent', (uid) => this.keepers.recorder?.keeper?.sessions.endStartsAt(uid, Date.now()));
    void this.#limitStart();
  }

  async #limitStart(): Promise<void> {
    const { progress, wire } = this.#context;
    for (let [checks, offline] = [0, 0]; checks < START_CHECKS_MAX && offline < OFFLINE_CHECKS_MAX; checks += 1) {
      if (progress.isValid || this.keepers.role.isRetired) break;
      await pause(START_CHECK_MS, undefined, { ref: false });
      offline = wire.isConnected ? 0 : offline + 1;
    }
    this.#started.resolve();
  }

  /** The suffix of the channel that reaches all keepers. Their pattern matches `ROOMS`, and no room has an empty name there. */
  get keepersChannel(): string {
    return this.#context.routes?.areAllDynamic ? ROOMS : '';
  }

  /** Whether the namespace must stay, also without sockets. Events of its parent and local commands reach only one that exists. */
  get isNeeded(): boolean {
    return this.arrivals.count > 0 || this.own.isNeeded || this.keepers.isNeeded;
  }

  /** Called at the start, and after messages from or to this server were lost. */
  restart(): void {
    this.#restarts += 1;
    this.#context.progress.isValid = false;
    this.#context.progress.senders.doubt();
    this.#returns.abortHolding();
    this.keepers.restart();
  }

  async #validate(): Promise<void> {
    const { progress } = this.#context;
    const restarts = this.#restarts;
    await progress.refresh();
    if (restarts !== this.#restarts) return;
    progress.isValid = true;
    progress.shortOffsets.reset();
    // The report that a session has ended may be lost.
    if (restarts > 1) this.#report({ isAll: true });
    this.own.restart();
    this.#started.resolve();
  }

  /** Returns a promise if this server must first pass on its state as a keeper. */
  close(invite: (() => Promise<boolean>) | undefined): Promise<void> | undefined {
    this.arrivals.close();
    clearInterval(this.#cleaning);
    this.#returns.close();
    this.own.close();
    this.#context.calls.close();
    return this.keepers.close(invite);
  }

  // Events and commands.

  /** Called for each message on the common channel and on this server's channel, including its own messages. */
  keep(message: Message, isCopy: boolean): void {
    this.keepers.recorder?.take(message, false, isCopy);
  }

  /** Called before a recoverable message of another sender is applied. Returns false for a copy. */
  pass(message: Message): boolean {
    const { progress, routes } = this.#context;
    const { uid, number } = message;
    if (!routes && number !== undefined && !this.#passed.note(Number.parseInt(uid.slice(0, 12), 16), number, performance.now()))
      return false;
    progress.note(message);
    this.#returns.hold(message);
    return true;
  }

  passOwn(message: Message): void {
    this.keepers.recorder?.takeOwn(message);
    this.#context.progress.note(message);
    this.#returns.hold(message);
  }

  /** Returns the packet with its offset. Adds the users who already have it to `opts.except`. */
  prepare(packet: Packet, opts: BroadcastOptions, recoverable: Message | undefined): Packet {
    // A client takes any string at the end of an event for its offset, also of a volatile or local one.
    if (!recoverable && (packet.type !== EVENT_PACKET || packet.id !== undefined || !mayBeText(packet.data.at(-1)))) return packet;
    if (recoverable) this.#returns.exceptKnown(recoverable, opts);
    const offset = this.#context.progress.offset();
    this.own.noteOffset(opts, offset);
    return { type: packet.type, data: packet.data.concat(offset) };
  }

  // Users.

  async #release({ pid, turn }: RequestOf<'release'>): Promise<true> {
    if (turn === undefined) this.#returns.abort(pid);
    await this.own.release(pid, turn);
    await this.#context.wire.sent;
    return true;
  }

  #report(news: SessionNews): void {
    this.keepers.recorder?.takeNews(this.#context.wire.uid, news);
    this.#context.wire.send({ type: Type.Sessions, data: news }, this.keepersChannel);
  }

  // Servers.

  introduction(): object {
    const { wire, progress } = this.#context;
    return {
      version: VERSION,
      events: wire.number,
      keeper: this.keepers.role,
      ...(progress.hasLongOffsets && progress.senders.report(Date.now())),
    };
  }

  /** Called for each message of another server. */
  observe(message: Message, isFirst: boolean): void {
    const { uid, type } = message;
    if (isIntroduction(message)) this.#introduced(message);
    else if (type === Type.Call || type === Type.Result) this.#context.calls.take(message);
    // The server may have been considered dead, with all its sessions.
    if (isFirst && this.keepers.recorder) this.#askForSessions(uid);
  }

  #serverEnded(uid: string, at: number): void {
    this.#context.progress.senders.end(nameOf(uid), Date.now());
    this.keepers.recorder?.keeper?.sessions.endAllOf(uid, at);
    this.keepers.review();
  }

  #introduced({ uid, data }: Message): void {
    this.keepers.review();
    if (!data) return;
    const { progress } = this.#context;
    if (typeof data['events'] === 'number') progress.senders.note(nameOf(uid), data['events']);
    progress.senders.adopt(data, Date.now());
    if (data['isNew']) void this.#renewSessions();
  }

  #announce(needsSessions: boolean): void {
    const { wire } = this.#context;
    if (!needsSessions) return void wire.send({ type: Type.Introduction, data: this.introduction() });
    this.#askForSessions('');
    void this.#renewSessions();
  }

  #askForSessions(to: string): void {
    this.#context.wire.send({ type: Type.Greeting, data: { ...this.introduction(), isNew: true } }, to);
  }

  /** For a keeper without the past. It needs a base, too. */
  async #renewSessions(): Promise<void> {
    const { progress } = this.#context;
    progress.shortOffsets.reset();
    await progress.refresh();
    await this.own.renew();
  }

  #forgetOld(): void {
    this.#context.progress.senders.forgetOld(Date.now());
    this.#returns.forgetOld();
    this.own.forgetOld(Date.now());
    this.keepers.recorder?.keeper?.forgetOld(Date.now());
  }
}

/** A Date, for instance, arrives as a string. */
function mayBeText(value: unknown): boolean {
  const { toJSON } = (value ?? {}) as { toJSON?: unknown };
  return typeof value === 'string' || value instanceof String || (typeof toJSON === 'function' && !ArrayBuffer.isView(value));
}
