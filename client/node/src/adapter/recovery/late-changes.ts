// The application can use a socket after its connection has broken, typically after an `await`. Socket.IO ignores that, so the user would
// recover without the change. Applying it could undo a later one at the user's new server. The session therefore ends.

import type { Room } from 'socket.io-adapter';
import type { UnrecoveredReason } from '../../unrecovered.js';
import type { Socket } from '../socket-io.js';
import { RUNNING_MS_MAX } from './handlers.js';
import { textOfData } from './socket-data.js';

const CHECK_MS = 500;

export class LateChanges {
  readonly #endSession: (pid: string, reason: UnrecoveredReason) => void;
  /** `socket.data.role = await load()` takes the object before it waits, so only a comparison of its fields can find the change. */
  readonly #recent = new Map<string, { data: Record<string, unknown>; fields: unknown[]; endMs: number }>();
  #timer: NodeJS.Timeout | undefined;

  constructor(endSession: (pid: string, reason: UnrecoveredReason) => void) {
    this.#endSession = endSession;
  }

  /** Called after the listeners of `disconnect`, which often leave rooms and clear data. `rooms` are the socket's last ones. */
  watch(socket: Socket, rooms: ReadonlySet<Room>): void {
    let hasEnded = false;
    const end = (reason: UnrecoveredReason) => {
      if (!hasEnded) this.#endSession(socket.pid!, reason);
      hasEnded = true;
    };
    socket.join = (joined) => ([joined].flat().every((room) => rooms.has(room)) ? undefined : end('changed'));
    socket.leave = (room) => (rooms.has(room) ? end('changed') : undefined);
    socket.leaveAll = () => end('changed');
    // At `disconnect().connect()` of a client, Socket.IO closes the connection because of the second packet, and then handles the first.
    socket.disconnect = socket.ondisconnect = () => {
      end('disconnected');
      return socket;
    };
    const data = Object(socket.data);
    this.#recent.set(socket.pid!, { data, fields: Object.values(data), endMs: performance.now() + RUNNING_MS_MAX });
    this.#timer ??= setTimeout(() => this.check(), CHECK_MS).unref();
    watchUses(socket, () => end('changed'));
  }

  /** Called when the user's next socket gets the same object. */
  releaseData(pid: string): void {
    this.#recent.delete(pid);
  }

  check(): void {
    const now = performance.now();
    this.#recent.forEach(({ data, fields, endMs }, pid) => {
      const isSame = hasFields(data, fields);
      if (!isSame || now > endMs) this.#recent.delete(pid);
      if (!isSame) this.#endSession(pid, 'changed');
    });
    this.#timer = this.#recent.size > 0 ? this.#timer?.refresh() : undefined;
  }
}

/** Without `Object.values`, because a drain calls this twenty times for each user. */
function hasFields(data: Record<string, unknown>, fields: readonly unknown[]): boolean {
  let count = 0;
  for (const key in data) if (Object.hasOwn(data, key) && !Object.is(data[key], fields[count++])) return false;
  return count === fields.length;
}

/** Compares `socket.data` before and after each use. */
function watchUses(socket: Socket, changed: () => void): void {
  let { data } = socket;
  let isComparing = false;
  const get = () => {
    if (isComparing) return data;
    isComparing = true;
    const before = textOfData(data);
    queueMicrotask(() => {
      if (textOfData(data) !== before) changed();
      isComparing = false;
    });
    return data;
  };
  const set = (value: unknown) => {
    get();
    data = value;
  };
  Object.defineProperty(socket, 'data', { get, set });
}
