import { createHash } from 'node:crypto';
import type { Room } from 'socket.io-adapter';

/** A room as a part of a channel's name. Users may choose rooms, so long names and other characters are replaced by a digest. */
export function nameOfRoom(room: Room): string {
  // Applications without types also use numbers.
  const text = String(room);
  return /^[\w:./@-]{1,64}$/.test(text) ? text : `=${createHash('sha256').update(text, 'utf16le').digest('base64url')}`;
}
