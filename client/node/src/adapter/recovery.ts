// Connection state recovery: after a reconnect, a client recovers its state at any server, even if its own was killed. Each server stores
// the recent events of all servers and the sessions of all clients.

import { setTimeout as pause } from 'node:timers/promises';
import { type Adapter, type BroadcastOptions, MessageType, type Room, type Session } from 'socket.io-adapter';
import { EVENT_PACKET, OwnSessions, SESSIONS, sendNews } from './own-sessions.js';
import { type Answer, LateError, type Peers } from './peers.js';
import { type Place, RecentEvents, placeOfText, textOfPlace } from './recent.js';
import { type SessionNews, Sessions } from './sessions.js';
import type { Message, Wire } from './wire.js';

/** Types of messages that Socket.IO's adapters do not have. */
export const RESTORE = 102;
export const RESTORED = 103;

/** Interval at which expired sessions and dead servers are removed. */
const CLEAN_MS = 30_000;

/** Timeout for other servers to return a session. The client waits meanwhile. */
const RESTORE_MS_MAX = 1_000;
/** Number of attempts while the client still seems to be connected elsewhere, and the pause between them. */
const RESTORES_MAX = 6;
const RESTORE_PAUSE_MS = 50;
/** How far the events of a healthy server can lag behind those of another one. */
const BEHIND_MS_MAX = 250;

/** A server that returns later counts as a new one. */
const FORGOTTEN_MS = 60 * 60 * 1_000;

export interface Packet {
  type: number;
  id?: number;
  data: unknown[];
}

/** An event for the clients of all servers. */
export interface Broadcast {
  packet: Packet;
  /** Present if the clients must acknowledge the event. */
  requestId?: string;
  opts: { rooms: Room[]; except: Room[]; flags: BroadcastOptions['flags'] };
}

type RestoreRequest = { requestId: string; pid: string; place: string };

/** A session, and the place up to which its missed packets are complete. */
export interface Restored {
  session: Session;
  until: string;
}

/** The result of looking for a session: the session, `connected` if its client is still connected, or `unknown`. */
export type Found = Restored | 'connected' | 'unknown';

/** As in Socket.IO's adapters, packets with an acknowledgement and volatile ones are not recovered. */
export function isRecoverable({ packet, opts, requestId }: Broadcast): boolean {
  return packet.type === EVENT_PACKET && packet.id === undefined && requestId === undefined && opts.flags?.volatile === undefined;
}

export class Recovery {
  readonly own: OwnSessions;
  readonly #wire: Wire;
  readonly #peers: Peers;
  /** Sends an event to the clients of this server. */
  readonly #deliver: (packet: Packet, opts: BroadcastOptions) => void;
  readonly #recent: RecentEvents;
  readonly #sessions: Sessions;
  #events = 0;

  readonly #cleaning: NodeJS.Timeout;
  /** Private ids of the sessions that are being restored. */
  readonly #restoring = new Set<string>();
  /** Servers whose sessions have ended here, with the time of that, or of the last request for their sessions. */
  readonly #endedServers = new Map<string, number>();

  constructor(adapter: Adapter, wire: Wire, peers: Peers, deliver: (packet: Packet, opts: BroadcastOptions) => void, keptMs: number) {
    this.#wire = wire;
    this.#peers = peers;
    this.#deliver = deliver;
    this.#recent = new RecentEvents(keptMs);
    this.#sessions = new Sessions(keptMs);
    this.#cleaning = setInterval(() => this.#clean(), CLEAN_MS).unref();
    // A place contains each running server, also before its first event.
    this.#recent.introduce(nameOf(wire.uid), 0);
    this.own = new OwnSessions(adapter, (news) => {
      this.#update(wire.uid, news);
      sendNews(wire, news, '');
    });
  }

  close(): undefined {
    clearInterval(this.#cleaning);
    this.own.close();
  }

  /** Called for each message of another server. */
  observe({ uid, type, data = {} }: Message): void {
    this.#heardFrom(uid);
    if (type === SESSIONS) this.#update(uid, data);
    else if (type === RESTORE) void this.#answer(uid, data as RestoreRequest);
  }

  // Events.

  /** Sends an event to the clients of all servers. */
  broadcast({ packet, opts }: Broadcast): void {
    // The message contains no place: each server adds its own.
    const number = this.#events + 1;
    if (this.#wire.send({ type: MessageType.BROADCAST, number, data: { packet, opts } })) {
      this.#events = number;
      this.#add(this.#wire.uid, number, { packet, opts });
    }
    this.#deliver(packet, optionsOf(opts));
  }

  /** Handles an event of another server. */
  receive({ uid, number, data }: Message): void {
    const event = data as unknown as Broadcast;
    if (number !== undefined && !this.#add(uid, number, event)) return; // a duplicate
    this.#deliver(event.packet, optionsOf(event.opts));
  }

  /** The place of a client that has received every event, as text. */
  get #place(): string {
    return textOfPlace(this.#recent.place(Date.now()));
  }

  /** Stores an event, and appends the place that its recipients have then. */
  #add(uid: string, number: number, { packet, opts }: Broadcast): boolean {
    const { rooms, except } = opts;
    if (!this.#recent.add({ server: nameOf(uid), number, rooms, except, data: packet.data, at: Date.now() })) return false;
    packet.data.push(this.#place);
    return true;
  }

  // Sessions.

  /** `hasMissed`: this server has just started or has missed messages, and needs all sessions. */
  greeting(hasMissed: boolean): object {
    return { isNew: hasMissed, events: this.#events };
  }

  /** For a server that has just started or has missed messages. */
  introduction(): object {
    return { events: this.#events, place: this.#place };
  }

  introduced(uid: string, { events, place }: { events?: number; place?: string }): void {
    const now = Date.now();
    if (events !== undefined) this.#recent.introduce(nameOf(uid), events);
    this.#recent.notePlace(placeOfText(place ?? '') ?? new Map(), now);
  }

  /** Sends all sessions of this server's clients to another server. */
  sendSessions(uid: string): void {
    const all = this.#sessions.of(this.#wire.uid);
    const those = (isEnded: boolean) => all.filter(({ endedAt }) => (endedAt !== undefined) === isEnded).map(({ session }) => session);
    sendNews(this.#wire, { isAll: true, live: those(false), ended: those(true) }, uid);
  }

  #update(owner: string, news: SessionNews): void {
    if (news.isAll) this.#endedServers.delete(owner);
    this.#sessions.update(owner, news, Date.now());
  }

  /** Called when a server has ended. */
  serverEnded(uid: string): void {
    this.#endedServers.set(uid, Date.now());
    this.#sessions.endAllOf(uid, Date.now());
    this.#recent.end(nameOf(uid), Date.now());
  }

  /** Called for each message of a server. If its sessions have ended here, it is asked for them. */
  #heardFrom(uid: string): void {
    const since = this.#endedServers.get(uid);
    if (since === undefined || Date.now() - since < RESTORE_MS_MAX) return;
    this.#endedServers.set(uid, Date.now());
    this.#wire.send({ type: MessageType.INITIAL_HEARTBEAT, data: { isNew: true } }, uid);
  }

  #clean(): void {
    this.#sessions.forgetOld(Date.now());
    for (const [uid, at] of this.#endedServers) if (Date.now() - at > FORGOTTEN_MS) this.#endedServers.delete(uid);
    void this.#peers.present().catch(() => {}); // the client reports a failure
  }

  // Recovery.

  async restore(pid: string, text: string): Promise<Session | undefined> {
    const place = placeOfText(text);
    if (!place || this.#restoring.has(pid)) return undefined;
    this.#restoring.add(pid);
    try {
      const found = await this.#find(pid, place);
      if (!found) return undefined;
      const { session, until } = found;
      this.own.expect({ session, later: ({ rooms }) => this.#recent.since(until, [...rooms], Date.now()) ?? [] });
      return session;
    } finally {
      this.#restoring.delete(pid);
    }
  }

  async #find(pid: string, place: Place): Promise<{ session: Session; until: Place } | undefined> {
    for (let attempt = 1; attempt <= RESTORES_MAX; attempt += 1) {
      if (attempt > 1) await pause(RESTORE_PAUSE_MS);
      const own = await this.#lookUp(pid, place);
      const found = typeof own === 'object' ? own : await this.#ask(pid, place, own);
      if (found === 'unknown') return undefined;
      // The client may arrive before the message that its last connection has ended.
      if (found === 'connected') continue;
      const until = placeOfText(found.until) ?? new Map();
      // If this server has just started, it may lack the latest events. If it is behind, they would arrive a second time.
      if ((await this.#reach(until)) && this.#recent.since(until, [], Date.now())) return { session: found.session, until };
    }
    return undefined;
  }

  /** Asks the other servers. A server that has just started may lack the session. */
  async #ask(pid: string, place: Place, own: Found): Promise<Found> {
    const found = ({ data }: Answer) => data['found'] as Found;
    const isEnough = (answer: Answer) => typeof found(answer) === 'object';
    const question = { pid, place: textOfPlace(place) };
    const answers = await this.#peers
      .ask(RESTORE, question, RESTORE_MS_MAX, isEnough)
      .catch((error: unknown) => (error instanceof LateError ? error.answers : []));
    const all = [own, ...answers.map(found)];
    return all.find((one) => typeof one === 'object') ?? (all.includes('connected') ? 'connected' : 'unknown');
  }

  async #lookUp(pid: string, place: Place): Promise<Found> {
    const known = this.#sessions.get(pid, Date.now());
    if (!known) return 'unknown';
    // While a client is connected, its server keeps the session, unless the server has died.
    if (known.endedAt === undefined && (known.owner === this.#wire.uid || (await this.#peers.present()).has(known.owner)))
      return 'connected';
    const isComplete = await this.#reach(place);
    const missedPackets = this.#recent.since(place, known.session.rooms, Date.now());
    return isComplete && missedPackets ? { session: { ...known.session, missedPackets }, until: this.#place } : 'unknown';
  }

  /** Waits until this server has received all events up to a place. Returns false if it is too far behind. */
  async #reach(place: Place): Promise<boolean> {
    const end = Date.now() + BEHIND_MS_MAX;
    while (!this.#recent.hasReached(place) && Date.now() < end) await pause(5);
    if (this.#recent.hasReached(place)) return true;
    // The last events of a killed server may have reached only its own clients.
    const live = new Set([...(await this.#peers.present().catch(() => []))].map(nameOf));
    return this.#recent.hasReached(new Map([...place].filter(([server]) => live.has(server))));
  }

  /** Answers another server that looks for a session. */
  async #answer(uid: string, { requestId, pid, place }: RestoreRequest): Promise<void> {
    const where = placeOfText(place);
    const found = where ? await this.#lookUp(pid, where).catch(() => 'unknown') : 'unknown';
    const answer = (what: unknown) => this.#wire.send({ type: RESTORED, data: { requestId, found: what } }, uid);
    if (!answer(found)) answer('unknown');
  }
}

export function optionsOf({ rooms, except, flags }: Broadcast['opts']): BroadcastOptions {
  return { rooms: new Set(rooms), except: new Set(except), ...(flags && { flags }) };
}

/** A short name for a server: each event contains the names of all servers. */
export function nameOf(uid: string): string {
  return Number.parseInt(uid.slice(0, 8), 16).toString(36);
}
