// The rooms and data of a session, until its owner is confirmed. The middleware and `identify` get a socket without them, because they
// could take the previous user from there.

import type { Room } from 'socket.io-adapter';
import type { Socket } from '../socket-io.js';
import { type Restored, hasFields } from './snapshot.js';

/** Stands for the withheld fields in `socket.data`: `{ ...socket.data, user }` keeps them, and `{ user }` drops them, as in Socket.IO. */
const OLD_FIELDS = Symbol('withheld fields');

export class Withheld {
  readonly #rooms: Set<Room>;
  readonly #restored: Partial<Restored>;

  constructor(rooms: readonly Room[], restored: Partial<Restored>) {
    this.#rooms = new Set(rooms);
    this.#restored = restored;
  }

  /** Called before the middleware, which can take a right with `socket.leave`. */
  watch(socket: Socket): void {
    const [{ leave }, rooms] = [socket, this.#rooms];
    socket.data = { [OLD_FIELDS]: true };
    socket.leave = (room) => {
      rooms.delete(room);
      return leave.call(socket, room);
    };
  }

  /** Returns the name of a field that could not be restored, and that the middleware has not set. The socket then gets no room. */
  giveTo(socket: Socket): string | undefined {
    socket.data = merge(this.#restored.data, socket.data);
    const lacking = this.#restored.lacking?.(socket.data);
    if (lacking === undefined) socket.join([...this.#rooms]);
    this.#rooms.clear();
    return lacking;
  }

  /** Whether the socket has the very object of the user's last socket. */
  sharesDataWith(socket: Socket): boolean {
    return socket.data === this.#restored.data;
  }
}

/** The fields of the middleware win. */
function merge(old: unknown, fresh: unknown): unknown {
  if (!Object.hasOwn(Object(fresh), OLD_FIELDS)) return fresh;
  const { [OLD_FIELDS]: _, ...fields } = fresh as Record<PropertyKey, unknown>;
  // An instance of a class, for example, must stay that object.
  if (!hasFields(old)) {
    for (const [name, value] of Object.entries(fields)) Reflect.set(Object(old), name, value);
    return old;
  }
  // The middleware may still use its object, unless it has frozen it.
  const isOpen = Object.isExtensible(fresh) && Reflect.deleteProperty(fresh as object, OLD_FIELDS);
  return Object.defineProperties(isOpen ? fresh : {}, Object.getOwnPropertyDescriptors({ ...old, ...fields }));
}
