// The answer to `fetchSockets` if JSON cannot express a part of it. A user can cause that with a deeply nested value, so it must not fail
// the request for all others. The field is left out, and only the code that reads it gets an error. Pure.

import type { Room, SocketId } from 'socket.io-adapter';
import { CarillonError } from '../error.js';
import { tryToEncode } from './frames.js';
import type { Content } from './messages.js';
import type { Answer } from './questions.js';
import { isPortable } from './room-name.js';

const PARTS = ['handshake', 'data'] as const;
type Part = (typeof PARTS)[number];

export interface Fetched extends Record<Part, object> {
  id: SocketId;
  rooms: Room[];
  omitted?: [part: Part, field: string][];
}

export function encodablePartOf({ type, data }: Answer): Content {
  return { type, data: { requestId: data['requestId'], sockets: (data['sockets'] as Fetched[]).map(withoutUnencodable) } };
}

function withoutUnencodable(socket: Fetched): Fetched {
  const omitted: Fetched['omitted'] = [];
  const encodable = (part: Part) => {
    if (tryToEncode([socket[part]])) return socket[part];
    const { true: kept = [], false: dropped = [] } = Object.groupBy(
      Object.entries(socket[part]),
      (field) => `${tryToEncode(field) !== undefined}`,
    );
    for (const [name] of dropped) omitted.push([part, name]);
    return Object.fromEntries(kept);
  };
  return { id: socket.id, rooms: socket.rooms.filter(isPortable), handshake: encodable('handshake'), data: encodable('data'), omitted };
}

/** The omitted fields are not enumerable, so that the socket can still be logged and sent on. */
export function withErrors(socket: Fetched): Fetched {
  for (const [part, name] of socket.omitted ?? []) {
    const get = () => {
      const problem = `${part}.${name} of the socket ${socket.id} is at another server, and JSON cannot express it`;
      throw new CarillonError('INVALID', `${problem}; keep cycles and BigInts out of socket.${part}`);
    };
    Object.defineProperty(socket[part], name, { get, configurable: true });
  }
  return socket;
}
