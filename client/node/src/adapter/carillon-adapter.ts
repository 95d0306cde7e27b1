// The adapter of one namespace: it turns the calls of Socket.IO into messages, and messages into calls.

import {
  Adapter,
  type BroadcastOptions,
  ClusterAdapter,
  type ClusterMessage,
  type Room,
  type Session,
  type SocketId,
} from 'socket.io-adapter';
import { CarillonError } from '../error.js';
import { reconnect } from '../reconnect.js';
import { Channels, type Hold, replyTo } from './channels.js';
import type { Clients } from './clients.js';
import { CountWatches } from './count-watches.js';
import { Counts } from './counts.js';
import { type Fetched, encodablePartOf, withErrors } from './fetched.js';
import { type Broadcast, type Content, type Message, type Packet, Type, audienceOf, isRecoverable } from './messages.js';
import { Peers, VERSION } from './peers.js';
import { type Answer, LateError, Questions } from './questions.js';
import type { Budget } from './recovery/budget.js';
import type { Identify } from './recovery/login.js';
import { Recovery } from './recovery/recovery.js';
import { Standbys } from './recovery/standbys.js';
import type { RedisEmitter } from './redis-emitter.js';
import { isPortable } from './room-name.js';
import { Routes } from './routes.js';
import { type Namespace, checkNames, closeWithServer, listensToServers, postponeCleanup } from './socket-io.js';
import { Wire } from './wire.js';

const ANSWERS = new Set([Type.Fetched, Type.ServerAck, Type.ClientCount, Type.ClientAck]);

/** Socket.IO's default for `maxDisconnectionDuration`. An explicit `undefined` overwrites it there. */
const KEPT_MS_DEFAULT = 120_000;

const IDENTIFY_MISSING = `connectionStateRecovery needs the option identify, so that no session continues for another person. Add one of these lines to the options of createAdapter:
  identify: (socket) => socket.data.user?.id,     // if your middleware stores the user there
  identify: (socket) => socket.request.user?.id,  // with Passport
  identify: "no-logins",                          // if your application has no logins`;

export interface Settings {
  clients: Clients;
  prefix: string;
  isDynamic: boolean;
  isCounted: ((room: Room) => boolean) | undefined;
  redisEmitter: RedisEmitter | undefined;
  budget: Budget;
  identify: Identify | undefined;
}

export class CarillonAdapter extends ClusterAdapter {
  protected override readonly uid: string;
  /** Only with the option `counts`. */
  readonly counting: { counts: Counts; watches: CountWatches } | undefined;
  readonly #wire: Wire;
  readonly #peers: Peers;
  readonly #questions: Questions;
  /** Only in the dynamic mode. */
  readonly #routes: Routes | undefined;
  /** Only with `connectionStateRecovery`. */
  readonly #recovery: Recovery | undefined;
  /** Only in the main namespace, with `connectionStateRecovery`. */
  readonly #standbys: Standbys | undefined;
  readonly #holds: Hold[];
  readonly #endCleanup: () => void;
  #closed: Promise<void> | undefined;

  /** The other servers may have considered this one dead. */
  readonly #greet = () => void this.#wire.send({ type: Type.Greeting, data: this.#introduction() });
  /** Called after messages from this server were lost. */
  readonly #restart = () => {
    if (this.#closed) return;
    this.#recovery?.restart();
    this.#greet();
  };
  /** Called when messages begin to arrive: at the start, and after a gap. */
  readonly #begin = () => {
    this.#restart();
    this.#recovery?.own.endAtGap();
  };
  readonly #afterGap = () => {
    this.#begin();
    if (!this.#recovery) reconnect(Array.from((this.nsp as Namespace).sockets.values(), ({ conn }) => conn));
  };
  /** Users get their state again when they reconnect, but nothing replaces a missed `serverSideEmit`. */
  readonly #coversGap = () => !listensToServers(this.nsp);

  constructor(nsp: Namespace, settings: Settings, isStandby = false) {
    super(nsp);
    const { clients, prefix, isDynamic, isCounted, redisEmitter, budget, identify } = settings;
    if (nsp.name === '/') checkNames(nsp);
    const recovery = nsp.server.opts.connectionStateRecovery;
    if (recovery && !identify) throw new CarillonError('INVALID', IDENTIFY_MISSING);
    if (nsp.name === '/') closeWithServer(this);
    // Socket.IO does not close an adapter that it replaces, which would still count as a server.
    if (nsp.adapter instanceof CarillonAdapter && nsp.sockets.size === 0) void nsp.adapter.close();
    const keptMs = recovery ? (recovery.maxDisconnectionDuration ?? KEPT_MS_DEFAULT) : undefined;
    const wire = (this.#wire = new Wire(clients, prefix, nsp.name, isDynamic));
    this.uid = wire.uid;
    if (isCounted) this.counting = this.#startCounting(isCounted);
    const peers = (this.#peers = new Peers(wire, keptMs));
    this.#questions = new Questions(wire, peers);
    const receive = (message: Message, isCopy: boolean) => this.#receive(message, isCopy);
    // The common channel comes last: its subscribers count as servers.
    this.#holds = [...(redisEmitter?.listen(wire, nsp.name, receive) ?? []), wire.listen(wire.uid, receive), wire.listen('', receive)];
    // Before the greeting, which would end the servers that it looks for.
    if (nsp.name === '/') this.#holds.at(-1)!.onReply(() => void wire.checkPrefix());
    // Another adapter on this client may have the common channel already, but the answers to a greeting need this server's own.
    wire.subscribed = Promise.all(this.#holds.map(replyTo)).then((errors) => errors.at(-1) || this.#begin());
    clients.sub.on('resumed', this.#greet).on('missed', this.#afterGap);
    if (!isStandby) Channels.of(clients.sub).gapCovers.add(this.#coversGap);
    wire.onLoss = this.#restart;

    if (isDynamic) this.#routes = new Routes(this, wire, peers, (message) => message.uid === this.uid || this.#apply(message));
    if (keptMs !== undefined && identify)
      this.#recovery = new Recovery({ adapter: this, wire, peers, routes: this.#routes, budget, identify, keptMs, isStandby });
    if (this.#recovery && nsp.name === '/')
      this.#standbys = new Standbys(nsp, wire, peers, (other) => new CarillonAdapter(other, settings, true));
    this.#endCleanup = postponeCleanup(
      nsp,
      () => this.isNeeded,
      () => this.#recovery?.keepers.check(),
    );
  }

  /** Whether the namespace must stay, also without sockets. */
  get isNeeded(): boolean {
    return this.#questions.areOpen || this.#recovery?.isNeeded === true;
  }

  #startCounting(isCounted: (room: Room) => boolean): CarillonAdapter['counting'] {
    const counts = new Counts(this.#wire, isCounted);
    this.on('join-room', (room: Room, id: SocketId) => room !== id && counts.change(room, 1));
    this.on('leave-room', (room: Room, id: SocketId) => room !== id && counts.change(room, -1));
    return { counts, watches: new CountWatches(counts, this.#wire) };
  }

  #introduction(): object {
    return this.#recovery?.introduction() ?? { version: VERSION, events: this.#wire.number, keeper: null };
  }

  override close(): Promise<void> {
    return (this.#closed ??= this.#close());
  }

  async #close(): Promise<void> {
    this.#endCleanup();
    this.counting?.watches.close();
    const standbys = this.#standbys?.close();
    const handover = this.#recovery?.close(this.#invitation());
    // Without a handover, all happens at once: the application may close the client without waiting.
    if (handover) await handover;
    this.#questions.close();
    this.#routes?.close();
    this.#wire.send({ type: Type.Close });
    this.#peers.close();
    this.#wire.close();
    for (const hold of this.#holds) hold.release();
    this.#wire.clients.sub.off('resumed', this.#greet).off('missed', this.#afterGap);
    Channels.of(this.#wire.clients.sub).gapCovers.delete(this.#coversGap);
    await standbys;
  }

  /** Other servers may lack this namespace. They can be reached through the main one. */
  #invitation(): (() => Promise<boolean>) | undefined {
    const { name, server } = this.nsp as Namespace;
    const main = server.sockets?.adapter;
    return name !== '/' && main instanceof CarillonAdapter ? main.#standbys?.invitationTo(name) : undefined;
  }

  // Messages of others.

  #receive(message: Message, isCopy: boolean): void {
    const { uid, type, emitter, data } = message;
    this.#recovery?.keep(message, isCopy);
    if (isCopy || uid === this.uid) return;
    if (!emitter) {
      const isFirst = this.#peers.note(message);
      this.#recovery?.observe(message, isFirst);
    }
    if (ANSWERS.has(type)) this.#questions.take(message as Answer);
    else if (type === Type.Greeting) this.#wire.send({ type: Type.Introduction, data: this.#introduction() }, uid);
    else if (type === Type.Close) this.#peers.noteClose(uid);
    else if (type === Type.Standby) this.#standbys?.open(data!['namespace'] as string);
    else if (type === Type.Fetch && data?.['onlyRooms']) this.#sendRooms(uid, data['requestId']);
    else this.#apply(message);
  }

  #apply(message: Message): void {
    const { type, data } = message;
    const recoverable = this.#recovery && isRecoverable(message) ? message : undefined;
    if (recoverable && !this.#recovery!.pass(recoverable)) return;
    if (type === Type.Join) this.#routes?.expectJoins(data!['rooms'] as Room[]);
    if (type === Type.Event && data!['requestId'] === undefined) this.#deliver(data as Broadcast, recoverable);
    else this.onMessage(message as unknown as ClusterMessage);
  }

  /** Sends an event to the users of this server. */
  #deliver({ packet, opts: { rooms, except, flags } }: Broadcast, recoverable?: Message): void {
    if (rooms.length > 0 && !rooms.some((room) => this.rooms.has(room))) return;
    const opts = { rooms: new Set(rooms), except: new Set(except), flags };
    Adapter.prototype.broadcast.call(this, this.#recovery?.prepare(packet, opts, recoverable) ?? packet, opts);
  }

  protected override doPublish(message: object): Promise<string> {
    this.#wire.send(message as Content);
    return Promise.resolve('');
  }

  protected override doPublishResponse(uid: string, response: object): Promise<void> {
    const answer = response as Answer;
    // Any other request times out, because an empty answer would pass for the real one.
    if (!this.#wire.send(answer, uid) && answer.type === Type.Fetched) this.#wire.send(encodablePartOf(answer), uid);
    return Promise.resolve();
  }

  // Requests.

  override async serverCount(): Promise<number> {
    // Socket.IO does not handle rejections.
    await this.#peers.meet().catch(() => {});
    // Acknowledgements then time out, instead of succeeding without the stranger's users.
    return 1 + this.#peers.expected.size + Number(this.#peers.hasStrangers);
  }

  override async fetchSockets(opts: BroadcastOptions): Promise<unknown[]> {
    const own = (await Adapter.prototype.fetchSockets.call(this, opts)) as unknown[];
    return opts.flags?.local ? own : [...own, ...(await this.#fetch({ opts: audienceOf(opts) }, opts.flags?.timeout)).map(withErrors)];
  }

  /** The rooms of all servers, as in the classic adapter. */
  override async allRooms(): Promise<Set<Room>> {
    const others = await this.#fetch({ opts: { rooms: [], except: [] }, onlyRooms: true });
    return new Set([...this.rooms.keys(), ...others.flatMap(({ rooms }) => rooms)]);
  }

  /** A server answers after it has applied all earlier messages of this one. */
  async synchronize(): Promise<void> {
    await this.#wire.subscribed;
    this.#recovery?.arrivals.lateChanges.check();
    await this.#recovery?.own.synchronize();
    await (this.#closed ? this.#wire.sent : this.#fetch({ opts: { rooms: [this.uid], except: [] } }));
  }

  async #fetch(question: object, timeoutMs?: number): Promise<Fetched[]> {
    const answers = await this.#questions.ask(Type.Fetch, question, timeoutMs);
    return answers.flatMap(({ data }) => data['sockets'] as Fetched[]);
  }

  #sendRooms(uid: string, requestId: unknown): void {
    this.#wire.send({ type: Type.Fetched, data: { requestId, sockets: [{ rooms: [...this.rooms.keys()].filter(isPortable) }] } }, uid);
  }

  override async serverSideEmit(packet: unknown[]): Promise<void> {
    if (typeof packet.at(-1) !== 'function') {
      this.#wire.send({ type: Type.ServerEvent, data: { packet } });
      return;
    }
    const ack = packet.pop() as (error: unknown, responses: unknown[]) => void;
    const responses = (answers: Answer[]) => answers.map(({ data }) => data['packet']);
    await this.#questions.ask(Type.ServerEvent, { packet }).then(
      (answers) => ack(null, responses(answers)),
      (error: unknown) => ack(error, error instanceof LateError ? responses(error.answers) : []),
    );
  }

  override broadcastWithAck(
    packet: unknown,
    opts: BroadcastOptions,
    clientCountCallback: (count: number) => void,
    ack: (...args: unknown[]) => void,
  ): void {
    if (!opts.flags?.local) this.#questions.askUsers({ packet, opts: audienceOf(opts) }, opts.flags?.timeout, clientCountCallback, ack);
    Adapter.prototype.broadcastWithAck.call(this, packet, opts, clientCountCallback, ack);
  }

  // Events and commands. The base class waits between sending one and applying it here, so later events would overtake it.

  override broadcast(packet: Packet, opts: BroadcastOptions): Promise<void> {
    const data = { packet, opts: audienceOf(opts) };
    this.#deliver(data, opts.flags?.local ? undefined : this.#send({ type: Type.Event, data }, this.#routes?.of(data.opts.rooms)));
    return Promise.resolve();
  }

  override addSockets(opts: BroadcastOptions, rooms: Room[]): Promise<void> {
    if (!opts.flags?.local) this.#routes?.expectJoins(rooms);
    this.#command(Type.Join, opts, { rooms });
    Adapter.prototype.addSockets.call(this, opts, rooms);
    return Promise.resolve();
  }

  override delSockets(opts: BroadcastOptions, rooms: Room[]): Promise<void> {
    this.#command(Type.Leave, opts, { rooms });
    Adapter.prototype.delSockets.call(this, opts, rooms);
    return Promise.resolve();
  }

  override disconnectSockets(opts: BroadcastOptions, close: boolean): Promise<void> {
    this.#command(Type.Disconnect, opts, { close });
    Adapter.prototype.disconnectSockets.call(this, opts, close);
    return Promise.resolve();
  }

  #command(type: Type, opts: BroadcastOptions, details: object): void {
    const data = { ...details, opts: audienceOf(opts) };
    if (!opts.flags?.local) this.#send({ type, data });
    else if (this.#recovery) this.#send({ type: Type.LocalCommand, data: { ...data, type } }, this.#recovery.keepersChannel);
  }

  /** Returns the message if it is recoverable. A server without recovery numbers it too, for the users of the others. */
  #send(content: Content, to = ''): Message | undefined {
    if (!isRecoverable(content)) return void this.#wire.send(content, to);
    const message = this.#wire.sendNumbered(content, to);
    if (message) this.#recovery?.passOwn(message);
    return message;
  }

  // Sockets.

  override addAll(id: SocketId, rooms: Set<Room>): Promise<void> | void {
    if (rooms.has(id)) this.#recovery?.arrivals.welcome(id);
    void super.addAll(id, rooms);
    return this.#routes?.confirmed(rooms);
  }

  override persistSession({ sid }: Omit<Session, 'missedPackets'>): void {
    this.#recovery?.own.persist(sid);
  }

  override async restoreSession(pid: string, offset: string): Promise<Session> {
    // Socket.IO expects null if there is no session, but its type does not allow it.
    return (await this.#recovery?.arrivals.restore(pid, offset)) ?? (null as unknown as Session);
  }
}
