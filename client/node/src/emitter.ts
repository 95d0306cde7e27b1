// Sends events and commands to servers with `carillon/adapter`, from a process without Socket.IO.

import { randomBytes } from 'node:crypto';
import { type Clients, checkClients } from './adapter/clients.js';
import { type Audience, type Content, EVENT_PACKET, Type, commonChannel, encodeMessage, isRecoverable } from './adapter/messages.js';
import { CarillonError, handled } from './error.js';

/** Socket.IO's clients end their connection at an event with such a name. */
const RESERVED = new Set(['connect', 'connect_error', 'disconnect', 'disconnecting', 'newListener', 'removeListener']);

export interface EmitterOptions {
  /** The `prefix` of the servers' adapter. Default: `carillon`. */
  prefix?: string;
}

/** Any name with any arguments. */
type AnyEvents = Record<string, (...args: unknown[]) => void>;
type ArgumentsOf<Listener> = Listener extends (...args: infer Arguments) => unknown ? Arguments : never;
type Rooms = string | readonly string[];
type Send = (namespace: string, content: Content) => Promise<void>;

/** Creates an emitter for the main namespace. One is enough for a process. The types are the events to clients and to servers. */
export function createEmitter<Events = AnyEvents, ServerEvents = AnyEvents>(
  clients: Clients,
  { prefix = 'carillon' }: EmitterOptions = {},
): Emitter<Events, ServerEvents> {
  checkClients('createEmitter', clients);
  const uid = randomBytes(8).toString('hex');
  let number = 0;
  return new Emitter((nsp, content) => {
    if (isRecoverable(content)) content.number = number += 1;
    const { frame } = encodeMessage(content, { uid, nsp, dynamic: true, emitter: true });
    return handled(clients.pub.publish(commonChannel(prefix, nsp), frame).then(() => {}));
  });
}

/** Has the methods of Socket.IO's `Server` that need no answer. Those that send resolve when the broker has the message. */
class Emitter<Events = AnyEvents, ServerEvents = AnyEvents> {
  readonly #send: Send;
  readonly #namespace: string;
  readonly #opts: Audience;

  constructor(send: Send, namespace = '/', opts: Audience = { rooms: [], except: [] }) {
    this.#send = send;
    this.#namespace = namespace;
    this.#opts = opts;
  }

  of<Others = Events>(namespace: string): Emitter<Others, ServerEvents> {
    return new Emitter(this.#send, namespace.startsWith('/') ? namespace : `/${namespace}`, this.#opts);
  }

  to(rooms: Rooms): Emitter<Events, ServerEvents> {
    return this.#with({ rooms: this.#opts.rooms.concat(rooms) });
  }

  in(rooms: Rooms): Emitter<Events, ServerEvents> {
    return this.to(rooms);
  }

  except(rooms: Rooms): Emitter<Events, ServerEvents> {
    return this.#with({ except: this.#opts.except.concat(rooms) });
  }

  get volatile(): Emitter<Events, ServerEvents> {
    return this.#with({ flags: { ...this.#opts.flags, volatile: true } });
  }

  compress(compress: boolean): Emitter<Events, ServerEvents> {
    return this.#with({ flags: { ...this.#opts.flags, compress } });
  }

  emit<Name extends keyof Events & string>(event: Name, ...args: ArgumentsOf<Events[Name]>): Promise<void> {
    return this.#tell(Type.Event, { packet: { type: EVENT_PACKET, data: eventOf(event, args) } });
  }

  socketsJoin(rooms: Rooms): Promise<void> {
    return this.#tell(Type.Join, { rooms: [rooms].flat() });
  }

  socketsLeave(rooms: Rooms): Promise<void> {
    return this.#tell(Type.Leave, { rooms: [rooms].flat() });
  }

  disconnectSockets(close = false): Promise<void> {
    return this.#tell(Type.Disconnect, { close });
  }

  serverSideEmit<Name extends keyof ServerEvents & string>(event: Name, ...args: ArgumentsOf<ServerEvents[Name]>): Promise<void> {
    return this.#tell(Type.ServerEvent, { packet: eventOf(event, args) });
  }

  #with(change: Partial<Audience>): Emitter<Events, ServerEvents> {
    return new Emitter(this.#send, this.#namespace, { ...this.#opts, ...change });
  }

  #tell(type: Type, data: object): Promise<void> {
    return this.#send(this.#namespace, { type, data: { ...data, opts: this.#opts } });
  }
}

export type { Emitter };

function eventOf(event: string, args: unknown[]): unknown[] {
  if (RESERVED.has(event)) throw new CarillonError('INVALID', `Socket.IO reserves the event '${event}'; choose another name`);
  if (typeof args.at(-1) === 'function')
    throw new CarillonError('INVALID', `an emitter cannot receive the acknowledgement of '${event}'; emit it from a Server`);
  return [event, ...args];
}
