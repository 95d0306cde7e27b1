// A stored event or command, and what it means for one user. Pure.

import type { Room } from 'socket.io-adapter';
import { type Audience, type Message, Type } from '../messages.js';
import { asSent, isPortable, textOfRoom } from '../room-name.js';
import { bodyOf } from './body.js';
import { type Stamp, nameOf } from './position.js';

/** Estimated memory of an entry as an object, besides its body, and of each room that it names. */
const ENTRY_BYTES = 400;
const ROOM_BYTES = 150;
/** A command has no arguments, but only a trace has an empty body. */
const COMMAND_BODY = '[]';
/** The key of entries without rooms. */
export const EVERYBODY = Symbol('everybody');

export interface Entry {
  /** The name of the sender. */
  server: string;
  number: number | undefined;
  /** More than one if it was sent again through another node. A keeper's own message has none until it returns from the broker. */
  stamps: Stamp[];
  rooms: Room[];
  except: Room[];
  /** Undefined for an event. */
  command: { type: Type; rooms: Room[]; isLocal: boolean } | undefined;
  /** The event has reached only the subscribers of its room. */
  isRouted: boolean;
  /** See `body.ts`. Empty in a trace. */
  body: string;
  /** Time of arrival in milliseconds. */
  at: number;
}

/** An entry with its place in an archive. */
export type Stored = Entry & { order: number };

/** What a returning user needs of an entry. */
export type MissedEvent = Pick<Entry, 'server' | 'number' | 'body'>;

export type RoomKey = Room | typeof EVERYBODY;

/** What a comparison with a position needs. */
export type Numbers = Pick<Entry, 'server' | 'number' | 'stamps' | 'at'>;

export function entryOf(message: Message, stamps: Stamp[], isRouted: boolean, at: number): Entry {
  const { uid, type, number, data } = message;
  const { opts, rooms = [], type: localType } = data as { opts: Audience; rooms?: Room[]; type?: Type };
  const command =
    type === Type.Event
      ? undefined
      : { type: localType ?? type, rooms: rooms.map(asSent).filter(isPortable), isLocal: type === Type.LocalCommand };
  const server = nameOf(uid);
  // Without any room, it would be for everybody. No user has the room of the sender's id.
  const to = opts.rooms.map(asSent).map((room) => (isPortable(room) ? room : `#${uid}`));
  return {
    server,
    number,
    stamps,
    rooms: to,
    except: opts.except.map(asSent).filter(isPortable),
    command,
    isRouted,
    body: command ? COMMAND_BODY : bodyOf(message),
    at,
  };
}

export function keysOf({ rooms }: Pick<Entry, 'rooms'>): RoomKey[] {
  return rooms.length > 0 ? rooms : [EVERYBODY];
}

export function idOf(server: string, number: number | undefined): string {
  return `${server}.${number}`;
}

export function bytesOf({ body, rooms, except, command }: Entry): number {
  let bytes = ENTRY_BYTES + body.length;
  // Users can choose long names, and a trace has each one twice.
  for (const room of rooms.concat(except, command?.rooms ?? [])) bytes += ROOM_BYTES + 2 * textOfRoom(room).length;
  return bytes;
}

/** Applies entries to an absent user, as their server would. */
export class AbsentUser {
  readonly rooms: Set<Room>;
  readonly events: Entry[] = [];
  isDisconnected = false;
  readonly #server: string;

  constructor(server: string, rooms: Iterable<Room>) {
    this.#server = server;
    this.rooms = new Set(rooms);
  }

  /** Returns whether the entry had an effect. */
  take(entry: Entry): boolean {
    const { rooms, except, command, server } = entry;
    const isIn = (room: Room) => this.rooms.has(room);
    if ((rooms.length > 0 && !rooms.some(isIn)) || except.some(isIn) || (command?.isLocal && server !== this.#server)) return false;
    if (!command) return this.events.push(entry) > 0;
    if (command.type === Type.Disconnect) return (this.isDisconnected = true);
    const { size } = this.rooms;
    for (const room of command.rooms) this.rooms[command.type === Type.Join ? 'add' : 'delete'](room);
    return this.rooms.size !== size;
  }
}
