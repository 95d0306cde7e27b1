// Which rooms a user had at which position. A replay needs this to give them exactly the events that they had a right to. Pure.

import type { Room } from 'socket.io-adapter';
import { digestOf } from '../room-name.js';
import { type Position, isBehind } from './position.js';

/** Each report of a session contains its history. A client that lacks an event from an older interval cannot recover. */
const INTERVALS_MAX = 16;
/** Longer offsets are stored as a digest. */
const KEY_CHARS_MAX = 64;

/** A time in which the user's server has not changed their rooms. */
export interface Interval {
  server: string;
  from: Position;
  /** Rooms whose subscription was not confirmed, and the position at which it was, if that is within the interval. */
  pending?: Room[];
  confirmedAt?: Position;
  /** The interval begins at the end of the connection. */
  isAbsence?: true;
}

export interface PastInterval extends Interval {
  until: Position;
  /** The key of the last offset that was sent to the user. */
  last: string;
  /** The rooms that the user has joined or left between this interval and the next one. */
  changed: Room[];
  /** The user was away, so commands have changed their rooms within the interval. */
  wasAway?: true;
  /** Time of its end in milliseconds. */
  at: number;
}

export interface History {
  /** A client that presents the offset with this key has all events before `past`, and none of it. */
  start: { key: string; position?: Position };
  /** Only intervals in which the user was sent an event. */
  past: PastInterval[];
  open: Interval;
}

export function keyOf(offset: string): string {
  return offset.length > KEY_CHARS_MAX ? digestOf(offset) : offset;
}

/** The fields are listed because a spread would give each result a hidden class of its own, which is several times as slow. */
export function endOf(
  { server, from, pending, confirmedAt, isAbsence }: Interval,
  until: Position,
  last: string,
  at: number,
  wasAway?: true,
): PastInterval {
  return { server, from, pending, confirmedAt, isAbsence, until, last: keyOf(last), changed: [], wasAway, at };
}

/** Ends the open interval at the beginning of `next`. `last` is the last offset that was sent in it, if any. */
export function advance(history: History, next: Interval, last: string | undefined, now: number, keptMs: number): void {
  const { past, open } = history;
  if (last !== undefined) past.push(endOf(open, next.from, last, now));
  history.open = next;
  while (past.length > INTERVALS_MAX || now - (past[0]?.at ?? now) > keptMs) {
    const { last: key, until } = past.shift()!;
    history.start = { key, position: until };
  }
}

/** The rooms that are in only one of the lists. */
export function difference(a: readonly Room[], b: readonly Room[]): Room[] {
  if (a.length === b.length && a.every((room, index) => room === b[index])) return [];
  const rooms = new Set(a);
  for (const room of b) if (!rooms.delete(room)) rooms.add(room);
  return [...rooms];
}

/** The part of a history after a client's offset, which stands for `position`. Undefined if the history does not reach back so far. */
export function after(history: History, offset: string, position: Position | undefined): History | undefined {
  const { start, past, open } = history;
  const key = keyOf(offset);
  // However old the last offset of an interval is, it says that the client has all of that interval.
  const index = past.map(({ last }) => last).lastIndexOf(key);
  if (index >= 0) return { start: { key, position: past[index]!.until }, past: past.slice(index + 1), open };
  if (key === start.key) return history;
  if (!position || (start.position && isBehind(position, start.position))) return undefined;
  return { start: { key, position }, past, open };
}
