// Whose connections a `disconnectSockets(true)` closes, by what a keeper knows. It includes users who seem to be connected, because their
// server may be dead. Pure.

import type { Room } from 'socket.io-adapter';
import { type Message, Type } from '../messages.js';
import type { Archive } from './archive.js';
import { AbsentUser, type Entry } from './entry.js';
import type { History } from './history.js';
import { nameOf } from './position.js';
import type { KnownSession, Sessions } from './sessions.js';

export function closesConnections({ type, data }: Message): boolean {
  return (type === Type.LocalCommand ? data!['type'] : type) === Type.Disconnect && Boolean(data!['close']);
}

/** Only sessions with siblings. */
export function closedBy(kick: Entry, sessions: Sessions, archive: Archive, now: number): KnownSession[] {
  if (!sessions.haveSiblings) return [];
  return sessions.withSiblings(roomsThatLeadTo(kick, archive)).filter((known) => isClosed(known, kick, archive, now));
}

/** The rooms of the command, and those from which a recent `socketsJoin` leads there. Undefined for all rooms. */
function roomsThatLeadTo(kick: Entry, archive: Archive): Set<Room> | undefined {
  if (kick.rooms.length === 0) return undefined;
  const found = new Set(kick.rooms);
  for (const { rooms, command } of archive.commands().reverse()) {
    if (command!.type !== Type.Join || !command!.rooms.some((room) => found.has(room))) continue;
    if (rooms.length === 0) return undefined;
    for (const room of rooms) found.add(room);
  }
  return found;
}

function isClosed({ session: { rooms, stay } }: KnownSession, kick: Entry, archive: Archive, now: number): boolean {
  // Without its rooms, any command may be meant for the session.
  if (stay.history === '') return new AbsentUser(nameOf(stay.server), rooms.length > 0 ? rooms : kick.rooms).take(kick);
  const { open } = JSON.parse(stay.history) as History;
  const isApplied = archive.coverage.includedIn(open.from, now);
  if (isApplied(kick)) return false;
  const user = new AbsentUser(open.server, rooms);
  for (const entry of archive.after(rooms, () => true, isApplied)) user.take(entry);
  return user.take(kick);
}
