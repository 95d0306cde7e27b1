// What servers and emitters send to each other.

import { type Dates, datesIn, restoreDates } from './dates.js';
import { decodeFrame, encodeFrame } from './frames.js';

/** Types below 100 are those of socket.io-adapter, which an emitter does not load. Servers ignore types that they do not know. */
export enum Type {
  Greeting = 1,
  Introduction = 2,
  Event = 3,
  Join = 4,
  Leave = 5,
  Disconnect = 6,
  Fetch = 7,
  Fetched = 8,
  ServerEvent = 9,
  ServerAck = 10,
  ClientCount = 11,
  ClientAck = 12,
  Close = 13,
  Sessions = 101,
  Base = 104,
  Call = 105,
  Result = 106,
  /** A command with the flag `local`. Keepers apply it to the sender's users who are away. */
  LocalCommand = 107,
  /** To one server, in the main namespace: asks it to store the sessions of another namespace. */
  Standby = 108,
}

/** The type of Socket.IO's packet with an event. */
export const EVENT_PACKET = 2;

export interface Content {
  type: Type;
  /** Each sender numbers its commands, and the events that users can recover. */
  number?: number;
  data?: object | undefined;
}

export interface Header {
  uid: string;
  nsp: string;
  /** The sender does not need all events on the common channel. */
  dynamic?: true | undefined;
  /** The sender is not a server, and answers nothing. */
  emitter?: true;
}

export interface Message extends Content, Header {
  data?: Record<string, unknown>;
  dates?: Dates;
  /** The encoded message. */
  frame: Buffer;
}

export interface Packet {
  type: number;
  id?: number;
  data: unknown[];
}

/** The users in one of `rooms`, or all if there is none, without those in one of `except`. */
export interface Audience {
  rooms: string[];
  except: string[];
  flags?: { volatile?: boolean; compress?: boolean; local?: boolean } | undefined;
}

export function audienceOf(opts: { rooms: Iterable<string>; except?: Iterable<string>; flags?: Audience['flags'] }): Audience {
  const { rooms, except = [], flags } = opts;
  return { rooms: [...rooms], except: [...except], flags };
}

/** The data of an event. */
export type Broadcast = {
  packet: Packet;
  opts: Audience;
  /** Present if the clients must acknowledge the event. */
  requestId?: string;
};

/** Throws if JSON cannot express the content. */
export function encodeMessage({ type, number, data }: Content, { uid, nsp, dynamic, emitter }: Header): Message {
  const dates = type === Type.Event ? datesIn((data as Broadcast).packet.data) : undefined;
  const frame = encodeFrame({ type, number, data, uid, nsp, dynamic, emitter, dates });
  return { type, number, data, uid, nsp, emitter, dates, frame } as Message;
}

/** Throws if the frame is not a message. */
export function decodeMessage(frame: Buffer): Message {
  const message = decodeFrame(frame) as Message;
  const { uid, type, data = {}, dates } = message;
  if (typeof uid !== 'string' || typeof type !== 'number' || typeof data !== 'object' || data === null)
    throw new TypeError('not a message of a Socket.IO server');
  if (dates) restoreDates((data as Broadcast).packet.data, dates);
  message.frame = frame;
  return message;
}

const SESSIONS_START = `{"type":${Type.Sessions},`;
/** The header is at the end of a frame. */
const SENDER = '"uid":"';

/** The sender of a report of sessions, without decoding it. Undefined for any other frame. */
export function reporterOf(frame: Buffer): string | undefined {
  for (let index = SESSIONS_START.length - 1; index >= 0; index -= 1)
    if (frame[index] !== SESSIONS_START.charCodeAt(index)) return undefined;
  const start = frame.lastIndexOf(SENDER) + SENDER.length;
  return frame.toString('latin1', start, frame.indexOf('"', start));
}

/** Whether it matters to users who are away. As in Socket.IO's adapters, volatile events and those with an acknowledgement do not. */
export function isRecoverable({ type, data }: Content): boolean {
  if (type !== Type.Event) return type === Type.Join || type === Type.Leave || type === Type.Disconnect || type === Type.LocalCommand;
  const { packet, opts, requestId } = data as Broadcast;
  return packet.type === EVENT_PACKET && packet.id === undefined && requestId === undefined && opts.flags?.volatile === undefined;
}

/** Whether the application has caused it, and it needs no answer. */
export function isOneWay({ type, data }: Content): boolean {
  if (type === Type.Sessions) return 'gone' in data!;
  return [Type.Event, Type.Join, Type.Leave, Type.Disconnect, Type.ServerEvent].includes(type) && !('requestId' in data!);
}

/** The channel to which all servers of a namespace subscribe. The names of their other channels begin with it. */
export function commonChannel(prefix: string, namespace: string): string {
  return `${prefix}#${namespace}#`;
}
