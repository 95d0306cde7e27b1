// Feeds the keeper of this server: it subscribes to all rooms, copies the past from another keeper, and then stores what arrives.

import { setTimeout as pause } from 'node:timers/promises';
import { type Hold, replyTo } from '../channels.js';
import { type Message, Type, isRecoverable } from '../messages.js';
import { ROOMS } from '../routes.js';
import { closesConnections } from './closed-connections.js';
import type { Context } from './context.js';
import { entryOf } from './entry.js';
import { COPY_MS_MAX, Keeper } from './keeper.js';
import type { Base } from './offsets.js';
import { type Position, type Stamp, hasOrigins, nameOf } from './position.js';
import type { Item, Page } from './protocol.js';
import { type SessionNews, isReadable } from './session.js';

/** If this much arrives during the copy, it replaces the past anyway. */
const BACKLOG_BYTES_MAX = 64 * 1024 * 1024;
/** Number of failed requests after which the next keeper is asked. */
const FAILURES_MAX = 3;
/** While the broker replaces a node, all keepers can lag or be away. They are asked again for this time, with this pause. */
const RETRY_MS_MAX = 5_000;
const RETRY_PAUSE_MS = 100;

type Copy = Omit<Page, 'isLast'>;

export class Recorder {
  /** Undefined during the copy. */
  keeper: Keeper | undefined;
  readonly #context: Context;
  readonly #isAmongFirst: () => boolean;
  /** What has arrived during the copy. */
  readonly #backlog: ((keeper: Keeper) => void)[] = [];
  #backlogBytes = 0;
  #rooms: Hold | undefined;
  #isSubscribed = false;
  #hasEnded = false;

  readonly #onView = () => {
    const { position } = this.#context.progress;
    this.#apply((keeper) => keeper.archive.coverage.notePosition(position));
  };

  /** `isAmongFirst`: whether this is one of the two keepers that do what one would be enough for. */
  constructor(context: Context, isAmongFirst: () => boolean) {
    this.#context = context;
    this.#isAmongFirst = isAmongFirst;
  }

  /** `sources` returns the other keepers. Resolves with whether one had all sessions. Rejects if the broker does not allow a keeper. */
  async begin(sources: () => string[]): Promise<boolean> {
    const { wire, peers, progress, routes } = this.#context;
    wire.readsSessions = true;
    wire.clients.sub.on('view', this.#onView);
    // Dynamic servers that start after a static one never use the channels of rooms.
    if (routes || peers.all().some(({ isDynamic }) => isDynamic))
      this.#rooms = wire.listenToAll(ROOMS, (message, isCopy) => this.take(message, true, isCopy));
    const [error] = await Promise.all([this.#rooms && replyTo(this.#rooms), progress.refresh()]);
    if (error) throw error;
    const since = progress.position;
    const senders = progress.senders.list(Date.now());
    if (routes && !hasOrigins(since)) throw new Error('the broker does not number its messages (CARILLON SUBSCRIBE)');
    this.#isSubscribed = true;
    this.#onView();

    const copy = await this.#copyFromAny(since, sources);
    if (this.#hasEnded) return false;
    const coverage = copy?.coverage ?? { missingOfOrigins: Object.entries(since.last), missingOfSenders: senders, firstEpochs: [] };
    const keeper = new Keeper(this.#context, coverage, copy?.items ?? []);
    for (const change of this.#backlog.splice(0)) change(keeper);
    this.keeper = keeper;
    return copy !== undefined;
  }

  /** Called while the client delivers the message. */
  take(message: Message, isRouted: boolean, isCopy: boolean): void {
    // An entry needs the stamp of its copy: another server may have received only that.
    if (isCopy && message.number === undefined) return;
    const { uid, type, data = {}, frame } = message;
    if (!this.keeper && type !== Type.Result) this.#backlogBytes += frame.length;
    if (isRecoverable(message)) this.#add(message, this.#context.progress.stamps, isRouted, isCopy);
    else if (type === Type.Base) this.takeBase(data['id'] as string, data['base'] as Base);
    else if (type === Type.Sessions && uid !== this.#context.wire.uid && hasOnlyReadable(data)) this.takeNews(uid, data);
  }

  /** This server's own messages do not wait for the broker, so its users can return to it during an outage. */
  takeOwn(message: Message): void {
    // Before the subscription, it would never get its stamp.
    if (this.#isSubscribed) this.#add(message, [], false, false);
  }

  takeNews(uid: string, news: SessionNews): void {
    const now = Date.now();
    this.#apply(({ sessions }) => sessions.update(uid, news, now));
  }

  takeBase(id: string, base: Base): void {
    this.#apply((keeper) => keeper.addBase(id, base));
  }

  end(): void {
    this.#hasEnded = true;
    this.#context.wire.readsSessions = false;
    this.#context.wire.clients.sub.off('view', this.#onView);
    this.#rooms?.release();
    this.keeper?.archive.close();
  }

  #add(message: Message, stamps: Stamp[], isRouted: boolean, isCopy: boolean): void {
    const { uid, number } = message;
    const at = Date.now();
    const isOwn = uid === this.#context.wire.uid;
    const isEcho = isOwn && stamps.length > 0;
    if (isEcho && this.keeper?.archive.addCopy({ server: nameOf(uid), number, stamps, at }, isRouted)) return;
    const entry = entryOf(message, stamps, isRouted, at);
    this.#apply(({ archive }) => archive.add(entry));
    // The first two may have been killed together, but the sender is alive.
    if (!isCopy && closesConnections(message) && (isOwn || this.#isAmongFirst())) this.#apply((keeper) => keeper.closeConnections(entry));
  }

  #apply(change: (keeper: Keeper) => void): void {
    if (this.keeper) change(this.keeper);
    else this.#backlog.push(change);
  }

  /** A keeper without the past still counts as a successor, so giving up early can cost all sessions of absent users. */
  async #copyFromAny(since: Position, sources: () => string[]): Promise<Copy | undefined> {
    const { peers } = this.#context;
    for (let end: number | undefined; !this.#hasEnded; await pause(RETRY_PAUSE_MS, undefined, { ref: false })) {
      for (const uid of sources()) {
        const copy = await this.#copy(uid, since, sources);
        if (copy) return copy;
      }
      end ??= performance.now() + RETRY_MS_MAX;
      const mayHelp = peers.all().some(({ uid, introduction }) => introduction?.keeper?.isReady && peers.absentMs(uid) < RETRY_MS_MAX);
      if (!mayHelp || performance.now() > end || this.#backlogBytes >= BACKLOG_BYTES_MAX) break;
    }
    return undefined;
  }

  async #copy(uid: string, since: Position, sources: () => string[]): Promise<Copy | undefined> {
    const items: Item[] = [];
    const end = performance.now() + COPY_MS_MAX;
    const isUseful = () => !this.#hasEnded && sources().includes(uid) && performance.now() < end && this.#backlogBytes < BACKLOG_BYTES_MAX;
    for (let failures = 0; failures < FAILURES_MAX && isUseful();) {
      const page = await this.#context.calls.ask(uid, 'page', { since, index: items.length });
      if (typeof page === 'string') {
        failures += 1;
        continue;
      }
      for (const item of page.items) items.push(item);
      if (page.isLast) return { coverage: page.coverage, items };
    }
    return undefined;
  }
}

function hasOnlyReadable({ live = [], ended = [] }: SessionNews): boolean {
  return live.every(isReadable) && ended.every(isReadable);
}
