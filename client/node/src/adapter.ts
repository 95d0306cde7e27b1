// An adapter for Socket.IO. Requests do not wait for dead servers, and a client recovers its state at any server, even after its own
// server was killed.

import {
  Adapter,
  type BroadcastOptions,
  ClusterAdapter,
  type ClusterMessage,
  MessageType,
  type Room,
  type Session,
  type SocketId,
} from 'socket.io-adapter';
import { CountWatches } from './adapter/count-watches.js';
import { Counts } from './adapter/counts.js';
import { Members } from './adapter/dynamic/members.js';
import { DynamicRecovery } from './adapter/dynamic/recovery.js';
import { Routes } from './adapter/dynamic/routes.js';
import { type Answer, LateError, Peers } from './adapter/peers.js';
import { type Broadcast, type Packet, RESTORED, Recovery, isRecoverable } from './adapter/recovery.js';
import { type Clients, type Message, Wire } from './adapter/wire.js';
import { CarillonError } from './error.js';

const ANSWERS = new Set<number>([
  MessageType.FETCH_SOCKETS_RESPONSE,
  MessageType.SERVER_SIDE_EMIT_RESPONSE,
  MessageType.BROADCAST_CLIENT_COUNT,
  MessageType.BROADCAST_ACK,
  RESTORED,
]);

export interface AdapterOptions {
  /** Prefix of all channel names. It separates applications that share a broker. Default: `carillon`. */
  prefix?: string;
  /** The rooms for `countUsers` and `watchUsers`: all, or those that a function of the name accepts. Default: none. */
  counts?: boolean | ((room: string) => boolean);
  /** With `dynamic`, a server receives only the events for the rooms of its own users. Default: `static`, all events. */
  subscriptionMode?: 'static' | 'dynamic';
}

type Namespace = Adapter['nsp'];
/** The adapter of each channel. */
type Receivers = Map<string, (payload: Buffer) => void>;

/**
 * Creates the adapter for `new Server({ adapter: createAdapter(carillon) })`. All servers must use it: its messages differ from those of
 * the official adapters.
 */
export function createAdapter({ pub, sub }: Clients, options: AdapterOptions = {}): (namespace: Namespace) => Adapter {
  const { prefix = 'carillon', counts = false, subscriptionMode = 'static' } = options;
  if (!['static', 'dynamic'].includes(subscriptionMode))
    throw new CarillonError('INVALID', `subscriptionMode is ${subscriptionMode}; use "static" or "dynamic"`);
  if (typeof counts !== 'boolean' && typeof counts !== 'function')
    throw new CarillonError('INVALID', `counts is ${String(counts)}; use true, false or a function of the room`);
  const receivers: Receivers = new Map();
  sub.on('messageBuffer', (channel: Buffer, payload: Buffer) => receivers.get(channel.toString())?.(payload));
  // Socket.IO calls this function with `new`.
  return function (namespace) {
    return new CarillonAdapter(namespace, { pub, sub }, receivers, { prefix, counts, subscriptionMode });
  };
}

/** A namespace of Socket.IO, or a server for its main namespace. */
export type Scope = { adapter: Adapter } | { sockets: { adapter: Adapter } };

/** The number of sockets in a room over all servers. It needs the option `counts`, and sends no message to other servers. */
export async function countUsers(scope: Scope, room: string): Promise<number> {
  return countingOf(scope).counts.of(room);
}

/** Calls the listener with the count of a room, and after each change, at most ten times a second. Returns the function that ends the watch. */
export function watchUsers(scope: Scope, room: string, listener: (users: number) => void): () => void {
  return countingOf(scope).watches.add(room, listener);
}

function countingOf(scope: Scope): NonNullable<CarillonAdapter['counting']> {
  const { adapter, sockets } = scope as { adapter?: unknown; sockets?: { adapter?: unknown } };
  const own = sockets?.adapter ?? adapter;
  if (own instanceof CarillonAdapter && own.counting) return own.counting;
  throw new CarillonError('INVALID', 'this namespace does not count users; use createAdapter(carillon, { counts: true }) on all servers');
}

class CarillonAdapter extends ClusterAdapter {
  /** Only with the option `counts`. */
  readonly counting: { counts: Counts; watches: CountWatches } | undefined;
  readonly #wire: Wire;
  readonly #peers: Peers;
  /** Only with `connectionStateRecovery`. */
  readonly #recovery: Recovery | DynamicRecovery | undefined;
  /** Only in the dynamic mode. */
  readonly #dynamic: { members: Members; routes: Routes } | undefined;
  readonly #receivers: Receivers;
  /** The other servers may have considered this one dead. */
  readonly #resumed = () => this.#peers.greet(this.#recovery?.greeting(false));
  readonly #missed = () => this.#peers.greet(this.#recovery?.greeting(true));

  constructor(
    namespace: Namespace,
    clients: Clients,
    receivers: Receivers,
    { prefix, counts, subscriptionMode }: Required<AdapterOptions>,
  ) {
    super(namespace);
    this.#wire = new Wire(clients, this.uid, namespace.name, `${prefix}#${namespace.name}#`, subscriptionMode === 'dynamic');
    if (counts) this.counting = this.#startCounting(counts === true ? () => true : counts);
    this.#peers = new Peers(this.#wire, (uid) => {
      this.#dynamic?.members.forget(uid);
      this.#recovery?.serverEnded(uid);
    });
    this.#receivers = receivers;
    for (const name of this.#wire.channels) receivers.set(name, (payload) => this.#receive(payload));
    clients.sub.subscribe(...this.#wire.channels).then(this.#missed, () => {}); // the client reports the error
    clients.sub.on('resumed', this.#resumed).on('gap', this.#missed);

    if (subscriptionMode === 'dynamic') this.#dynamic = this.#startRouting();
    const options = namespace.server.opts.connectionStateRecovery as { maxDisconnectionDuration: number } | undefined;
    const deliver = (packet: Packet, opts: BroadcastOptions) => Adapter.prototype.broadcast.call(this, packet, opts);
    if (!options) return;
    const keptMs = options.maxDisconnectionDuration;
    this.#recovery = this.#dynamic
      ? new DynamicRecovery({ adapter: this, wire: this.#wire, peers: this.#peers, ...this.#dynamic, deliver, keptMs })
      : new Recovery(this, this.#wire, this.#peers, deliver, keptMs);
  }

  #startRouting(): { members: Members; routes: Routes } {
    const members = new Members(this.#wire, this.#peers);
    const routes = new Routes(this, this.#wire, members, this.#receivers, (payload) => {
      const message = this.#wire.read(payload);
      if (message?.type === MessageType.BROADCAST && message.uid !== this.uid) this.#receiveEvent(message);
    });
    return { members, routes };
  }

  #startCounting(isCounted: (room: Room) => boolean): CarillonAdapter['counting'] {
    const counts = new Counts(this.#wire, isCounted);
    this.on('join-room', (room: Room, id: SocketId) => room !== id && counts.change(room, 1));
    this.on('leave-room', (room: Room, id: SocketId) => room !== id && counts.change(room, -1));
    return { counts, watches: new CountWatches(counts, this.#wire) };
  }

  override async close(): Promise<void> {
    this.counting?.watches.close();
    const handover = this.#recovery?.close();
    // Without a handover, all happens at once: the application may close the client without waiting.
    if (handover) await handover;
    this.#dynamic?.members.close();
    this.#dynamic?.routes.close();
    this.#wire.send({ type: MessageType.ADAPTER_CLOSE });
    this.#peers.close();
    this.#wire.close();
    for (const name of this.#wire.channels) this.#receivers.delete(name);
    const { sub } = this.#wire.clients;
    void sub.unsubscribe(...this.#wire.channels);
    sub.off('resumed', this.#resumed).off('gap', this.#missed);
  }

  protected override doPublish(message: object): Promise<string> {
    this.#wire.send(message);
    return Promise.resolve('');
  }

  protected override doPublishResponse(uid: string, response: object): Promise<void> {
    if (!this.#wire.send(response, uid)) this.#wire.send(withoutData(response as Answer), uid);
    return Promise.resolve();
  }

  #receive(payload: Buffer): void {
    const message = this.#wire.read(payload);
    if (!message) return;
    const { uid, type, data = {} } = message;
    if (this.#recovery instanceof DynamicRecovery) this.#recovery.keep(message, payload);
    if (uid === this.uid) return;
    this.#peers.note(uid);
    this.#dynamic?.members.note(message);
    this.#recovery?.observe(message);
    if (ANSWERS.has(type)) {
      this.#peers.take(message as Answer);
      return;
    }
    switch (type) {
      case MessageType.INITIAL_HEARTBEAT:
        this.#recovery?.introduced(uid, data);
        this.#wire.send({ type: MessageType.HEARTBEAT, data: this.#recovery?.introduction() }, uid);
        if (data['isNew']) this.#recovery?.sendSessions(uid);
        break;
      case MessageType.HEARTBEAT:
        this.#recovery?.introduced(uid, data);
        break;
      case MessageType.ADAPTER_CLOSE:
        this.#peers.forget(uid);
        break;
      case MessageType.BROADCAST:
        this.#receiveEvent(message);
        break;
      case MessageType.SOCKETS_JOIN:
        this.#dynamic?.routes.expectJoins(data['rooms'] as Room[]);
        this.#pass(message);
        break;
      default:
        this.#pass(message);
    }
  }

  #receiveEvent(message: Message): void {
    if (this.#recovery && isRecoverable(message.data as unknown as Broadcast)) this.#recovery.receive(message);
    else this.#pass(message);
  }

  #pass(message: Message): void {
    this.onMessage(message as unknown as ClusterMessage);
  }

  override async serverCount(): Promise<number> {
    // Socket.IO does not handle rejections.
    await this.#peers.present().catch(() => {});
    return 1 + this.#peers.expected.size;
  }

  override async fetchSockets(opts: BroadcastOptions): Promise<unknown[]> {
    const own = (await Adapter.prototype.fetchSockets.call(this, opts)) as unknown[];
    if (opts.flags?.local) return own;
    const answers = await this.#peers.ask(MessageType.FETCH_SOCKETS, { opts: encodeOptions(opts) }, opts.flags?.timeout);
    return [...own, ...answers.flatMap(({ data }) => data['sockets'] as unknown[])];
  }

  override async serverSideEmit(packet: unknown[]): Promise<void> {
    if (typeof packet.at(-1) !== 'function') {
      this.#wire.send({ type: MessageType.SERVER_SIDE_EMIT, data: { packet } });
      return;
    }
    const ack = packet.pop() as (error: unknown, responses: unknown[]) => void;
    const responses = (answers: Answer[]) => answers.map(({ data }) => data['packet']);
    await this.#peers.ask(MessageType.SERVER_SIDE_EMIT, { packet }).then(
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
    if (!opts.flags?.local) this.#peers.askUsers({ packet, opts: encodeOptions(opts) }, opts.flags?.timeout, clientCountCallback, ack);
    Adapter.prototype.broadcastWithAck.call(this, packet, opts, clientCountCallback, ack);
  }

  // The base class waits between sending a change and applying it here. Later events of this server would overtake it.

  override broadcast(packet: Packet, opts: BroadcastOptions): Promise<void> {
    const event = { packet, opts: encodeOptions(opts) };
    if (this.#recovery && !opts.flags?.local && isRecoverable(event)) {
      this.#recovery.broadcast(event);
    } else {
      if (!opts.flags?.local) this.#wire.send({ type: MessageType.BROADCAST, data: event }, this.#dynamic?.routes.of(event.opts.rooms));
      Adapter.prototype.broadcast.call(this, packet, opts);
    }
    return Promise.resolve();
  }

  override addSockets(opts: BroadcastOptions, rooms: Room[]): Promise<void> {
    if (!opts.flags?.local) this.#dynamic?.routes.expectJoins(rooms);
    this.#tell(opts, MessageType.SOCKETS_JOIN, { rooms });
    Adapter.prototype.addSockets.call(this, opts, rooms);
    return Promise.resolve();
  }

  override delSockets(opts: BroadcastOptions, rooms: Room[]): Promise<void> {
    this.#tell(opts, MessageType.SOCKETS_LEAVE, { rooms });
    Adapter.prototype.delSockets.call(this, opts, rooms);
    return Promise.resolve();
  }

  override disconnectSockets(opts: BroadcastOptions, close: boolean): Promise<void> {
    this.#tell(opts, MessageType.DISCONNECT_SOCKETS, { close });
    Adapter.prototype.disconnectSockets.call(this, opts, close);
    return Promise.resolve();
  }

  #tell(opts: BroadcastOptions, type: MessageType, data: object): void {
    if (!opts.flags?.local) this.#wire.send({ type, data: { ...data, opts: encodeOptions(opts) } });
  }

  override addAll(id: SocketId, rooms: Set<Room>): Promise<void> | void {
    void super.addAll(id, rooms);
    this.#recovery?.own.note(id);
    return this.#dynamic?.routes.confirmed(rooms);
  }

  override del(id: SocketId, room: Room): void {
    void super.del(id, room);
    this.#recovery?.own.note(id);
  }

  override delAll(id: SocketId): void {
    super.delAll(id);
    this.#recovery?.own.left(id);
  }

  override persistSession(session: Omit<Session, 'missedPackets'>): void {
    this.#recovery?.own.persist(session);
  }

  override async restoreSession(pid: string, offset: string): Promise<Session> {
    // Socket.IO expects null if there is no session, but its type does not allow it.
    return (await this.#recovery?.restore(pid, offset)) ?? (null as unknown as Session);
  }
}

/** Removes `socket.data` from the sockets of a response. It contains something that JSON cannot express. */
function withoutData(answer: Answer): Answer {
  const sockets = answer.data['sockets'] as { id: string; rooms: Room[] }[] | undefined;
  return {
    ...answer,
    data: { requestId: answer.data['requestId'], sockets: sockets?.map(({ id, rooms }) => ({ id, rooms, handshake: {}, data: {} })) },
  };
}

function encodeOptions({ rooms, except, flags }: BroadcastOptions): Broadcast['opts'] {
  return { rooms: [...rooms], except: [...(except ?? [])], flags };
}
