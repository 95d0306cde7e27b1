// Translates the events and commands of @socket.io/redis-emitter.

import { CarillonError, textOf } from '../error.js';
import { Channels, type Hold, type Receiver, escapePattern } from './channels.js';
import { type Audience, type Content, type Message, type Packet, Type, audienceOf, encodeMessage } from './messages.js';
import type { Wire } from './wire.js';

/** Servers with the classic adapter use the same channels, with other ids. */
const EMITTER = 'emitter';
/** By the emitter's type of request. */
const COMMANDS: Record<number, Type> = { 2: Type.Join, 3: Type.Leave, 4: Type.Disconnect };
const SERVER_SIDE_EMIT = 6;

export class RedisEmitter {
  readonly #key: string;
  readonly #decode: (payload: Buffer) => [uid: string, packet: Packet & { nsp: string }, opts: Audience];

  constructor(key: string) {
    this.#key = key;
    try {
      // The emitter's own library, which has its own extensions of MessagePack.
      this.#decode = require('notepack.io').decode;
    } catch {
      throw new CarillonError('INVALID', 'the option redisEmitter needs the package notepack.io; run npm install notepack.io');
    }
  }

  listen(wire: Wire, nsp: string, receive: Receiver<Message>): Hold[] {
    const hold = (pattern: string, translate: (payload: Buffer) => Content | undefined) =>
      Channels.of(wire.clients.sub).hold('pattern', pattern, (payload, isCopy) => {
        let message: Message | undefined;
        try {
          const content = translate(payload);
          // The emitter numbers nothing. Carillon's clients do, and only their copies can be recognised.
          const { publisher, publication } = wire.clients.sub.position;
          const header = { uid: Math.abs(publisher ?? 0).toString(16), nsp, emitter: true as const };
          message = content && encodeMessage({ ...content, number: publisher && publication + 1 }, header);
        } catch (error) {
          wire.reportLoss(`a message to ${pattern} cannot be read (${textOf(error)}); use the emitter's default parser`);
        }
        if (message) receive(message, isCopy);
      });
    return [
      hold(`${escapePattern(`${this.#key}#${nsp}#`)}*`, (payload) => this.#eventIn(payload, nsp)),
      // The classic adapter would wait for the answers of a subscriber to the channel itself.
      hold(escapePattern(`${this.#key}-request#${nsp}#`), requestIn),
    ];
  }

  #eventIn(payload: Buffer, nsp: string): Content | undefined {
    const [uid, packet, opts] = this.#decode(payload);
    if (uid !== EMITTER || packet.nsp !== nsp) return undefined;
    return { type: Type.Event, data: { packet: { type: packet.type, data: [...packet.data] }, opts: audienceOf(opts) } };
  }
}

function requestIn(payload: Buffer): Content | undefined {
  const { uid = EMITTER, type, opts, rooms = [], close, data } = JSON.parse(payload.toString());
  if (uid !== EMITTER) return undefined;
  if (type === SERVER_SIDE_EMIT) return { type: Type.ServerEvent, data: { packet: [...data] } };
  return COMMANDS[type] && { type: COMMANDS[type], data: { opts: audienceOf(opts), rooms: [...rooms], close } };
}
