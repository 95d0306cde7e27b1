// The state of a keeper, and its answers: all sessions, the archive, and the bases of offsets.

import { Type } from '../messages.js';
import { clientOf } from '../wire.js';
import { Archive, TRACE_MS } from './archive.js';
import { sizeOf } from './batches.js';
import { closedBy } from './closed-connections.js';
import type { Context } from './context.js';
import { Coverage, type CoverageData } from './coverage.js';
import { type Entry, bytesOf } from './entry.js';
import { after } from './history.js';
import { type Base, positionOf } from './offsets.js';
import type { Position } from './position.js';
import type { Item, KeeperService, RequestOf, ResultOf } from './protocol.js';
import { Replay } from './replay.js';
import { isReadable, siblingsOf } from './session.js';
import { Sessions } from './sessions.js';
import { endSiblings } from './siblings.js';

/** A server announces about one base a minute. */
const BASES_MAX = 20_000;
/** Limits for one message, well below the 8 MiB that may wait for a subscriber. */
const MISSED_BYTES_MAX = 3 * 1024 * 1024;
const PAGE_BYTES = 1024 * 1024;
/** What such a message contains for each event, besides its body. */
const EVENT_BYTES = 100;
/** A copy for a new keeper is dropped after this time. */
export const COPY_MS_MAX = 20_000;

export class Keeper implements KeeperService {
  readonly archive: Archive;
  readonly sessions: Sessions;
  readonly #context: Context;
  readonly #startedAt = Date.now();
  readonly #bases = new Map<string, { base: Base; at: number }>();
  readonly #copies = new Map<string, { coverage: CoverageData; items: Item[]; since: number }>();

  constructor(context: Context, coverage: CoverageData, items: readonly Item[]) {
    const { keptMs, budget, calls, wire } = (this.#context = context);
    const now = Date.now();
    this.archive = new Archive(keptMs, budget, new Coverage(keptMs, coverage, now));
    this.sessions = new Sessions(
      keptMs,
      ({ owner, session }) => calls.tell(owner, 'release', { pid: session.pid, turn: session.stay.turn }),
      (pid, reason) => wire.send({ type: Type.Sessions, data: { gone: [pid], reason } }),
    );
    for (const item of items.map((relative) => shifted(relative, now))) {
      if ('event' in item) this.archive.add(item.event);
      else if ('base' in item) this.addBase(item.id, item.base);
      else if (isReadable(item.known.session)) this.sessions.set(item.known, now);
    }
  }

  addBase(id: string, base: Base): void {
    this.#bases.set(id, { base, at: Date.now() });
    if (this.#bases.size > BASES_MAX) this.#bases.delete(this.#bases.keys().next().value!);
  }

  /** `disconnectSockets(true)` also ends what its users have in other namespaces. The command is the last entry of the archive. */
  closeConnections(kick: Entry): void {
    const closed = closedBy(kick, this.sessions, this.archive, Date.now());
    for (const [closer, all] of Map.groupBy(closed, ({ owner, endedAt }) => (endedAt === undefined ? clientOf(owner) : undefined)))
      endSiblings(
        this.#context.wire,
        all.flatMap(({ session }) => siblingsOf(session)),
        closer,
      );
  }

  forgetOld(now: number): void {
    const { peers, wire, keptMs } = this.#context;
    // A copy can contain sessions of servers that ended before this one knew them.
    for (const uid of this.sessions.servers()) if (uid !== wire.uid && !peers.has(uid)) this.sessions.endAllOf(uid, now);
    this.sessions.forgetOld(now);
    this.archive.forgetOld(now);
    for (const [id, { at }] of this.#bases) if (now - at > keptMs + TRACE_MS) this.#bases.delete(id);
    for (const [uid, { since }] of this.#copies) if (now - since > COPY_MS_MAX) this.#copies.delete(uid);
  }

  async claim(request: RequestOf<'claim'>, uid: string): Promise<ResultOf<'claim'>> {
    const { progress, peers, keptMs } = this.#context;
    const now = Date.now();
    const known = this.sessions.get(request.pid, now);
    if (known && peers.absentMs(known.owner) > keptMs) return 'expired';
    const found = this.sessions.claim(request, uid, now);
    return typeof found === 'object' && 'pid' in found ? { session: found, position: progress.position } : found;
  }

  async replay({ offset, rooms, history, until }: RequestOf<'replay'>, uid: string): Promise<ResultOf<'replay'>> {
    if (!(await this.#reach(until))) return 'later';
    const position = positionOf(offset, (id) => this.#bases.get(id)?.base);
    const rest = after(history, offset, position);
    if (!rest) return 'offset';
    if (!(await this.#reach(position)) || !(await this.#reach(rest.open.from))) return 'later';
    const isOwn = uid === this.#context.wire.uid;
    const missed = new Replay(this.archive, rest, Date.now()).run(rooms, until, isOwn ? this.#startedAt : Infinity);
    if (typeof missed === 'string' || isOwn) return missed;
    return missed.events.reduce((bytes, { body }) => bytes + EVENT_BYTES + body.length, 0) > MISSED_BYTES_MAX ? 'backlog' : missed;
  }

  async page({ since, index }: RequestOf<'page'>, uid: string): Promise<ResultOf<'page'>> {
    if (index === 0) {
      if (!(await this.#reach(since))) return 'later';
      const items = [
        ...this.archive.all().map((event) => ({ event })),
        ...this.sessions.all().map((known) => ({ known })),
        ...[...this.#bases].map(([id, { base }]) => ({ id, base })),
      ];
      this.#copies.set(uid, { coverage: this.archive.coverage.data(Date.now()), items, since: Date.now() });
    }
    const copy = this.#copies.get(uid);
    if (!copy) return 'unknown';
    let end = index;
    for (let bytes = 0; bytes < PAGE_BYTES && end < copy.items.length; end += 1) {
      const item = copy.items[end]!;
      bytes += 'event' in item ? bytesOf(item.event) : sizeOf(item);
    }
    const isLast = end === copy.items.length;
    if (isLast) this.#copies.delete(uid);
    return { coverage: copy.coverage, items: copy.items.slice(index, end).map((item) => shifted(item, -copy.since)), isLast };
  }

  /** Waits until all messages up to a position have arrived. */
  #reach(position: Position | undefined): Promise<boolean> | true {
    if (!position || position === this.#context.progress.position) return true;
    return this.#context.progress.reach((own) => this.archive.coverage.hasReached(own, position));
  }
}

function shifted(item: Item, byMs: number): Item {
  if ('event' in item) return { event: { ...item.event, at: item.event.at + byMs } };
  if ('known' in item && item.known.endedAt !== undefined) return { known: { ...item.known, endedAt: item.known.endedAt + byMs } };
  return item;
}
