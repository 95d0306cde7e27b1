// Applications pass their users' input to `join`, so a room can be any value.

import { createHash } from 'node:crypto';

/** Whether another server can name this room. An object is equal only to itself. */
export function isPortable(room: unknown): boolean {
  return typeof room === 'string' || typeof room === 'boolean' || room === null || Number.isFinite(room);
}

/** What other servers read. The id of a database, for instance, becomes a string. */
export function asSent<Room>(room: Room): Room {
  if (typeof room !== 'object' && room !== undefined) return room;
  const { toJSON } = (room ?? {}) as { toJSON?: unknown };
  return (typeof toJSON === 'function' ? toJSON.call(room) : room) ?? null;
}

export function textOfRoom(room: unknown): string {
  const sent = asSent(room);
  return isPortable(sent) ? String(sent) : `[${typeof sent}]`;
}

/** A room as a part of a channel's name. Long names and other characters are replaced by a digest. */
export function nameOfRoom(room: unknown): string {
  const text = textOfRoom(room);
  return /^[\w:./@-]{1,64}$/.test(text) ? text : digestOf(text);
}

export function digestOf(text: string): string {
  return `=${createHash('sha256').update(text, 'utf16le').digest('base64url')}`;
}
