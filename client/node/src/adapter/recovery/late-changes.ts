// The application can use a socket after its connection has broken, typically after an `await`. Socket.IO ignores that, so the user would
// recover without the change. Applying it could undo a later one at the user's new server. The session therefore ends.

import type { Room } from 'socket.io-adapter';
import type { UnrecoveredReason } from '../../unrecovered.js';
import type { Namespace, Socket } from '../socket-io.js';
import type { Wire } from '../wire.js';
import { type Caller, callerOf } from './caller.js';
import { RUNNING_MS_MAX } from './handlers.js';
import { Siblings } from './siblings.js';
import { isSameSnapshot, snapshotOf } from './snapshot.js';
import { onUseOfData, peekAtData } from './socket-data.js';

const CHECK_MS = 500;

/** The warning appears once for a server, because it would be the same for every user. */
const warnedServers = new WeakSet<object>();

export class LateChanges {
  readonly #nsp: Namespace;
  readonly #wire: Wire;
  readonly #endSession: (pid: string, reason: UnrecoveredReason) => void;
  /** `socket.data.role = await load()` takes the object before it waits, so only a comparison of its fields can find the change. */
  readonly #recent = new Map<string, { data: Record<string, unknown>; fields: unknown[]; endMs: number }>();
  #timer: NodeJS.Timeout | undefined;

  constructor(nsp: Namespace, wire: Wire, endSession: (pid: string, reason: UnrecoveredReason) => void) {
    this.#nsp = nsp;
    this.#wire = wire;
    this.#endSession = endSession;
  }

  /**
   * Called after the listeners of `disconnect`, which often leave rooms and clear data. `rooms` are the socket's last ones. `earlier` is a
   * call in a listener of `disconnecting` that has already ended the session.
   */
  watch(socket: Socket, rooms: ReadonlySet<Room>, earlier: Caller | undefined): void {
    if (earlier) this.#warn('joined or left a room in a listener of disconnecting', earlier);
    let hasEnded = false;
    const end = (reason: UnrecoveredReason, what?: string, caller?: Caller) => {
      if (hasEnded) return;
      hasEnded = true;
      if (what) this.#warn(what, caller);
      this.#endSession(socket.pid!, reason);
    };
    socket.join = (joined) =>
      [joined].flat().every((room) => rooms.has(room)) ? undefined : end('changed', 'called socket.join', callerOf(socket.join));
    socket.leave = (room) => (rooms.has(room) ? end('changed', 'called socket.leave', callerOf(socket.leave)) : undefined);
    socket.leaveAll = () => end('changed', 'called socket.leaveAll', callerOf(socket.leaveAll));
    socket.disconnect = (close) => {
      if (close) Siblings.of(socket.conn).endAll(this.#wire);
      end('disconnected', 'called socket.disconnect', callerOf(socket.disconnect));
      return socket;
    };
    // At `disconnect().connect()` of a client, Socket.IO closes the connection because of the second packet, and then handles the first.
    socket.ondisconnect = () => end('disconnected');
    const data = Object(peekAtData(socket));
    this.#recent.set(socket.pid!, { data, fields: Object.values(data), endMs: performance.now() + RUNNING_MS_MAX });
    this.#timer ??= setTimeout(() => this.check(), CHECK_MS).unref();
    watchUses(socket, (caller) => end('changed', 'changed socket.data', caller));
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
      if (isSame) return;
      this.#warn('changed socket.data, through an object that it had taken before');
      this.#endSession(pid, 'changed');
    });
    this.#timer = this.#recent.size > 0 ? this.#timer?.refresh() : undefined;
  }

  #warn(what: string, caller?: Caller): void {
    if (warnedServers.has(this.#nsp.server)) return;
    warnedServers.add(this.#nsp.server);
    const message =
      `a user cannot recover, because their connection had broken when the application ${what}. Do not change a socket at or after its ` +
      'end: let Socket.IO leave the rooms, stop timers at the event disconnect, and check socket.connected after an await';
    // The first line of a stack is the name of its error.
    process.emitWarning(message, { code: 'CARILLON_LATE_CHANGE', detail: caller?.stack?.replace(/^.*\n/, '') });
  }
}

/** Without `Object.values`, because a drain calls this twenty times for each user. */
function hasFields(data: Record<string, unknown>, fields: readonly unknown[]): boolean {
  let count = 0;
  for (const key in data) if (Object.hasOwn(data, key) && !Object.is(data[key], fields[count++])) return false;
  return count === fields.length;
}

/** Compares `socket.data` before and after each use. */
function watchUses(socket: Socket, changed: (caller: Caller) => void): void {
  let isComparing = false;
  onUseOfData(socket, function used(): void {
    if (isComparing) return;
    isComparing = true;
    const [before, caller] = [snapshotOf(peekAtData(socket)), callerOf(used)];
    queueMicrotask(() => {
      if (!isSameSnapshot(snapshotOf(peekAtData(socket)), before)) changed(caller);
      isComparing = false;
    });
  });
}
