// Messages between the servers of a namespace, over channels of the broker.

import { randomBytes } from 'node:crypto';
import { CarillonError, textOf } from '../error.js';
import { toText } from '../words.js';
import { Channels, type Hold, type Receiver, escapePattern } from './channels.js';
import type { Clients } from './clients.js';
import { type Content, type Header, type Message, commonChannel, decodeMessage, encodeMessage, isOneWay, reporterOf } from './messages.js';

/** Messages are lost in bursts. Those within this time count as one loss. */
const LOSS_MS = 1_000;
/** Time in which all servers have changed to another node. */
const FAILOVER_MS = 4_000;

/** The id of a server's client, which is the same in all its namespaces. */
export function clientOf(uid: string): string {
  return uid.slice(uid.length / 2);
}

export class Wire {
  readonly clients: Clients;
  /** The id of this server. */
  readonly uid: string;
  /** All servers subscribe to this channel. Each one also has its own channel, with its uid appended. */
  readonly channel: string;
  /** The number of this server's last event or command. */
  number = 0;
  /** Resolves when the broker has all messages that were sent so far, or the client has given up. */
  sent: Promise<unknown> = Promise.resolve();
  /** Resolves when the broker has replied to the subscriptions of this server. */
  subscribed: Promise<unknown> = Promise.resolve();
  /** Called after the client has given up messages. */
  onLoss = () => {};
  /** Reports of sessions are large, and only the keepers of other servers need them. */
  readsSessions = false;
  readonly #channels: Channels;
  readonly #prefix: string;
  readonly #header: Header;
  readonly #reported = new Set<string>();
  #isLosing = false;
  #isClosed = false;

  /** The client reports errors. A message that the broker rejects would be rejected again. */
  readonly #failed = ({ code }: CarillonError) => {
    if (code === 'REPLY' || code === 'CLOSED' || this.#isLosing) return;
    this.#isLosing = true;
    setTimeout(() => {
      this.#isLosing = false;
      if (!this.#isClosed) this.onLoss();
    }, LOSS_MS).unref();
  };

  constructor(clients: Clients, prefix: string, namespace: string, isDynamic: boolean) {
    this.clients = clients;
    this.#channels = Channels.of(clients.sub);
    this.uid = randomBytes(4).toString('hex') + this.#channels.id;
    this.channel = commonChannel(prefix, namespace);
    this.#prefix = prefix;
    this.#header = { uid: this.uid, nsp: namespace, dynamic: isDynamic || undefined };
  }

  /** Whether living servers may be without a connection to the broker. */
  get isInFailover(): boolean {
    return performance.now() - this.#channels.failoverAt < FAILOVER_MS;
  }

  get isConnected(): boolean {
    return this.clients.sub.status === 'ready';
  }

  /** Sends to all servers, or to the channel with a suffix. Undefined if JSON cannot express it, for instance because of a cycle. */
  send(content: Content, to = ''): Message | undefined {
    let message: Message;
    try {
      message = encodeMessage(content, this.#header);
    } catch (error) {
      this.reportLoss(`a message cannot be sent to other servers: ${textOf(error)}; send only what JSON can express`);
      return undefined;
    }
    const { pub } = this.clients;
    if (!this.#isClosed || (pub.status !== 'end' && isOneWay(content)))
      this.sent = pub.ask(['PUBLISH', this.channel + to, message.frame]).catch(this.#failed);
    return message;
  }

  sendNumbered({ type, data }: Content, to = ''): Message | undefined {
    const message = this.send({ type, number: this.number + 1, data }, to);
    if (message) this.number += 1;
    return message;
  }

  /** Sends to the servers of another namespace, or to one of them, as an emitter. */
  sendToNamespace(nsp: string, content: Content, to = ''): void {
    const { frame } = encodeMessage(content, { uid: this.uid, nsp, dynamic: true, emitter: true });
    void this.clients.pub.publish(commonChannel(this.#prefix, nsp) + to, frame);
  }

  /** Subscribes to the channel with a suffix. */
  listen(suffix: string, receive?: Receiver<Message>): Hold {
    return this.#channels.hold('channel', this.channel + suffix, receive && this.#reader(receive));
  }

  /** Subscribes to all channels whose suffix begins like this. */
  listenToAll(start: string, receive: Receiver<Message>): Hold {
    return this.#channels.hold('pattern', `${escapePattern(this.channel + start)}*`, this.#reader(receive));
  }

  #reader(receive: Receiver<Message>): Receiver {
    return (payload, isCopy) => {
      const reporter = reporterOf(payload);
      if (reporter && (reporter === this.uid || !this.readsSessions)) return;
      const message = this.read(payload);
      if (message) receive(message, isCopy);
    };
  }

  /** Undefined if the payload is not a message for this namespace. */
  read(payload: Buffer): Message | undefined {
    try {
      const message = decodeMessage(payload);
      // The name of one namespace can begin with that of another one, and match its pattern.
      return message.nsp === this.#header.nsp ? message : undefined;
    } catch (error) {
      this.report('foreign', `another application publishes to ${this.channel} (${textOf(error)}); set another prefix in createAdapter`);
      return undefined;
    }
  }

  /** The number of subscribers to the common channel, and to the channel with each suffix. */
  async listeners(suffixes: readonly string[]): Promise<{ all: number; of: (suffix: string) => number }> {
    const names = ['', ...suffixes];
    const reply = toText(await this.clients.pub.ask(['PUBSUB', 'NUMSUB', ...names.map((name) => this.channel + name)])) as unknown[];
    const counts = new Map(names.map((name, index) => [name, Number(reply[2 * index + 1])]));
    return { all: counts.get('')!, of: (name) => counts.get(name) ?? 0 };
  }

  /** Which of these other servers are connected to the broker, and whether there are no further ones. */
  async look(uids: readonly string[]): Promise<{ present: Set<string>; areAll: boolean }> {
    const listeners = await this.listeners(uids);
    const present = new Set(uids.filter((uid) => listeners.of(uid) > 0));
    const { id } = this.#channels;
    const clients = [this.uid, ...present].map(clientOf);
    const areAllHere = clients.filter((client) => client === id).length >= this.#channels.holders(this.channel);
    return { present, areAll: areAllHere && new Set(clients).size >= listeners.all };
  }

  /** The classic adapter takes every channel that begins with its key, and throws at a message that it cannot read. */
  async checkPrefix(): Promise<void> {
    if (this.#isClosed) return;
    const channel = `${this.#prefix}-request#${this.#header.nsp}#`;
    // The client reports errors.
    const reply = await this.clients.pub.ask(['PUBSUB', 'NUMSUB', channel]).catch(() => []);
    if (!(Number((reply as unknown[])[1]) > 0)) return;
    const problem = `the prefix ${JSON.stringify(this.#prefix)} is the key of servers with the classic adapter, which fail at our messages`;
    this.report('classic', `${problem}; set another prefix in createAdapter, or none`);
  }

  /** Reports a problem, once for each kind. */
  report(kind: string, problem: string): void {
    if (this.#reported.has(kind)) return;
    this.#reported.add(kind);
    this.clients.sub.report(new CarillonError('PROTOCOL', problem));
  }

  /** Reports each message that is dropped. The client combines them into one error a second. */
  reportLoss(problem: string): void {
    this.clients.sub.noteFailure(new CarillonError('PROTOCOL', problem));
  }

  /** The application can still emit to a namespace that Socket.IO has removed, for instance that its last user has left. */
  close(): void {
    this.#header.emitter = true;
    this.#isClosed = true;
  }
}
