// Messages between the servers of a namespace, over channels of the broker.

import type { Carillon } from '../carillon.js';
import { CarillonError, textOf } from '../error.js';
import { toText } from '../words.js';
import { decodeFrame, encodeFrame } from './frames.js';

export type Clients = Pick<Carillon, 'pub' | 'sub'>;

/** A message of another server. */
export interface Message {
  uid: string;
  nsp: string;
  type: number;
  /** Set by servers that subscribe only to the rooms of their clients. */
  dynamic?: true;
  /** The number of an event that clients can recover. */
  number?: number;
  data?: Record<string, unknown>;
}

export class Wire {
  readonly clients: Clients;
  /** The id of this server. */
  readonly uid: string;
  readonly #namespace: string;
  /** All servers subscribe to this channel. Each one also has its own channel, with its uid appended. */
  readonly channel: string;
  readonly #reported = new Set<string>();
  readonly #dynamic: true | undefined;
  #isClosed = false;

  constructor(clients: Clients, uid: string, namespace: string, channel: string, isDynamic = false) {
    this.#dynamic = isDynamic || undefined;
    this.clients = clients;
    this.uid = uid;
    this.#namespace = namespace;
    this.channel = channel;
  }

  get channels(): [string, string] {
    return [this.channel, this.channel + this.uid];
  }

  /** Sends to all servers, or to the channel with a suffix. Returns false if JSON cannot express the message, for instance because of a cycle. */
  send(message: object, to = ''): boolean {
    let frame: Buffer;
    try {
      frame = encodeFrame({ ...message, uid: this.uid, nsp: this.#namespace, dynamic: this.#dynamic });
    } catch (error) {
      this.report('unencodable', `a message cannot be sent to other servers: ${textOf(error)}`);
      return false;
    }
    // The client reports errors.
    if (!this.#isClosed) void this.clients.pub.publish(this.channel + to, frame);
    return true;
  }

  /** Decodes a payload; undefined if it is not a message of another server. */
  read(payload: Buffer): Message | undefined {
    try {
      const message = decodeFrame(payload) as Message;
      const { uid, type, data = {} } = message;
      if (typeof uid !== 'string' || typeof type !== 'number' || typeof data !== 'object' || data === null)
        throw new TypeError('not a message of a Socket.IO server');
      // The name of one namespace can begin with that of another one, and match its pattern.
      return message.nsp === this.#namespace ? message : undefined;
    } catch (error) {
      this.report('foreign', `another application publishes to ${this.channel} (${textOf(error)}); set another prefix in createAdapter`);
      return undefined;
    }
  }

  /** The number of subscribers to the common channel, and to the channel with each suffix, such as the uid of a server. */
  async listeners(uids: readonly string[]): Promise<{ all: number; of: (uid: string) => number }> {
    const reply = toText(await this.clients.pub.ask(['PUBSUB', 'NUMSUB', ...['', ...uids].map((uid) => this.channel + uid)])) as (
      string | number
    )[];
    const counts = new Map(['', ...uids].map((uid, index) => [uid, Number(reply[2 * index + 1])]));
    return { all: counts.get('')!, of: (uid) => counts.get(uid) ?? 0 };
  }

  /** Reports a problem, once for each kind. */
  report(kind: string, problem: string): void {
    if (this.#reported.has(kind)) return;
    this.#reported.add(kind);
    this.clients.sub.report(new CarillonError('PROTOCOL', problem));
  }

  close(): void {
    this.#isClosed = true;
  }
}
