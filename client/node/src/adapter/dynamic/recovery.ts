// Connection state recovery for servers that receive only the events of their own rooms. DESIGN.md explains how the parts work together.

import { type Adapter, type BroadcastOptions, MessageType, type Session } from 'socket.io-adapter';
import { OwnSessions, sendNews } from '../own-sessions.js';
import type { Peers } from '../peers.js';
import { placeOfText, textOfPlace } from '../recent.js';
import { type Broadcast, type Packet, RESTORE, RESTORED, nameOf, optionsOf } from '../recovery.js';
import type { SessionNews } from '../sessions.js';
import type { Message, Wire } from '../wire.js';
import { idOf } from './archive.js';
import { Calls } from './calls.js';
import { Keepers, type Role } from './keepers.js';
import type { Members } from './members.js';
import { type Mark, Offsets, cutOf } from './offsets.js';
import { BASE, TO_KEEPERS } from './protocol.js';
import { Returns } from './returns.js';
import type { Routes } from './routes.js';
import { StaticPlace } from './static-place.js';

/** Interval at which expired state is removed. Publishers repeat a message for as long. */
const CLEAN_MS = 30_000;

export interface Parts {
  adapter: Adapter;
  wire: Wire;
  peers: Peers;
  members: Members;
  routes: Routes;
  /** Sends an event to the clients of this server. */
  deliver: (packet: Packet, opts: BroadcastOptions) => void;
  keptMs: number;
}

export class DynamicRecovery {
  readonly own: OwnSessions;
  readonly #parts: Parts;
  readonly #name: string;
  readonly #calls: Calls;
  readonly #keepers: Keepers;
  readonly #offsets: Offsets;
  readonly #place: StaticPlace;
  readonly #returns: Returns;
  /** The sessions of this server's connected clients. */
  readonly #live = new Map<string, Session>();
  readonly #cleaning: NodeJS.Timeout;
  #events = 0;

  constructor(parts: Parts) {
    const { adapter, wire, members, keptMs } = (this.#parts = parts);
    this.#name = nameOf(wire.uid);
    this.own = new OwnSessions(adapter, (news) => this.#publish(news));
    this.#calls = new Calls(wire);
    this.#keepers = new Keepers(wire, this.#calls, keptMs, () => this.#announce());
    this.#offsets = new Offsets(this.#name, (id, base) => wire.send({ type: BASE, data: { id, base } }, TO_KEEPERS));
    this.#place = new StaticPlace(keptMs);
    this.#place.note(this.#name, 0);
    this.#returns = new Returns({ ...parts, own: this.own, calls: this.#calls, keepers: this.#keepers, mark: () => this.#mark() });
    this.#cleaning = setInterval(() => this.#clean(), CLEAN_MS).unref();
    // Places need the number of this server's last event, which has reached only some servers.
    members.on('mixed', () => wire.send({ type: MessageType.HEARTBEAT, data: this.introduction() }));
    // The server may have been considered dead, with all its sessions.
    members.on(
      'added',
      (uid) => this.#keepers.duty && wire.send({ type: MessageType.INITIAL_HEARTBEAT, data: { ...this.introduction(), isNew: true } }, uid),
    );
  }

  /** Returns a promise if this server must first pass on its state as a keeper. */
  close(): Promise<void> | undefined {
    clearInterval(this.#cleaning);
    this.own.close();
    return this.#keepers.close();
  }

  /** Called for each message on the common channel and on this server's channel, including its own messages. */
  keep(message: Message, payload: Buffer): void {
    this.#keepers.duty?.take(message, payload);
    this.#calls.take(message, this.#keepers.duty?.keeper);
  }

  /** Called for each message of another server. A static server waits for the answers of all. */
  observe({ uid, type, data = {} }: Message): void {
    if (type === RESTORE) this.#parts.wire.send({ type: RESTORED, data: { requestId: data['requestId'], found: 'unknown' } }, uid);
  }

  // Events.

  broadcast(event: Broadcast): void {
    const { wire, routes, deliver } = this.#parts;
    const isSent = wire.send({ type: MessageType.BROADCAST, number: this.#events + 1, data: event }, routes.of(event.opts.rooms));
    if (isSent) this.#deliver(this.#name, (this.#events += 1), event);
    else deliver(event.packet, optionsOf(event.opts));
  }

  receive({ uid, number, data }: Message): void {
    const event = data as unknown as Broadcast;
    if (number !== undefined) this.#deliver(nameOf(uid), number, event);
    else this.#parts.deliver(event.packet, optionsOf(event.opts));
  }

  #deliver(server: string, number: number, event: Broadcast): void {
    const [{ adapter, deliver }, { packet, opts }] = [this.#parts, event];
    this.#place.note(server, number);
    if (opts.rooms.length > 0 && !opts.rooms.some((room) => adapter.rooms.has(room)) && !this.#returns.isHolding) return;
    packet.data.push(this.#offset());
    const options = optionsOf(opts);
    for (const sid of this.#returns.pass(idOf({ server, number }), event)) options.except!.add(sid);
    deliver(packet, options);
  }

  #offset(): string {
    const { members, wire } = this.#parts;
    return members.isMixed ? this.#place.text : this.#offsets.at(wire.clients.sub.position, this.#events, performance.now());
  }

  // Servers.

  /** `hasMissed`: this server has just started or has missed messages. */
  greeting(hasMissed: boolean): object {
    if (hasMissed) {
      this.#keepers.resign();
      this.#returns.noteGap();
      void this.#keepers.check();
    }
    return this.introduction();
  }

  introduction(): object {
    return { events: this.#events, role: this.#keepers.role, place: this.#parts.members.isMixed ? this.#place.text : undefined };
  }

  introduced(uid: string, { events, place, role }: { events?: number; place?: string; role?: Role }): void {
    if (events !== undefined) this.#place.note(nameOf(uid), events);
    this.#place.noteReported(placeOfText(place ?? '') ?? new Map(), Date.now());
    this.#keepers.introduced(uid, role);
  }

  serverEnded(uid: string): void {
    this.#place.end(nameOf(uid), Date.now());
    this.#keepers.duty?.keeper?.serverEnded(uid);
    this.#keepers.forget(uid);
  }

  /** A new keeper also asks for all sessions: there may have been no keeper to copy them from. */
  #announce(): void {
    const [{ wire, peers }, { isReady, isRetired }] = [this.#parts, this.#keepers.role];
    if (!isReady || isRetired) return void wire.send({ type: MessageType.HEARTBEAT, data: this.introduction() });
    this.sendSessions(wire.uid);
    peers.greet({ ...this.introduction(), isNew: true });
  }

  // Sessions.

  /** For a new keeper or static server. A keeper needs a base, too. */
  sendSessions(uid: string): void {
    this.#offsets.reset();
    sendNews(this.#parts.wire, { live: [...this.#live.values()] }, uid);
  }

  restore(pid: string, offset: string): Promise<Session | undefined> {
    return this.#returns.restore(pid, offset);
  }

  #publish(news: SessionNews): void {
    const { live = [], ended = [], gone = [] } = news;
    for (const session of live) this.#live.set(session.pid, session);
    for (const pid of [...ended.map((session) => session.pid), ...gone]) this.#live.delete(pid);
    sendNews(this.#parts.wire, news, this.#parts.members.areAllDynamic ? TO_KEEPERS : '');
  }

  #mark(): { until: Mark; offsetAfter: (missed: Message[]) => string } {
    const offset = this.#offset();
    const offsetAfter = (missed: Message[]) => {
      // A place lacks the events of rooms that had no client here.
      const place = placeOfText(offset) as Map<string, number> | undefined;
      for (const { uid, number = 0 } of missed) {
        this.#place.notePast(nameOf(uid), number, Date.now());
        place?.set(nameOf(uid), Math.max(number, place.get(nameOf(uid)) ?? 0));
      }
      return place ? textOfPlace(place) : offset;
    };
    return { until: { ...cutOf(this.#parts.wire.clients.sub.position), server: this.#name, events: this.#events }, offsetAfter };
  }

  #clean(): void {
    this.#place.forgetOld(Date.now());
    this.#returns.forgetOld();
    this.#keepers.duty?.keeper?.clean((uid) => this.#parts.members.has(uid));
  }
}
