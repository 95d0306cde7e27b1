// The application can use a socket after its connection has broken, typically after an `await`. Socket.IO ignores that, so the user would
// recover without the change. Applying it could undo a later one at the user's new server. The session therefore ends.

import type { Room } from 'socket.io-adapter';
import type { UnrecoveredReason } from '../../unrecovered.js';
import type { Socket } from '../socket-io.js';
import type { Handlers } from './handlers.js';
import { textOfData } from './own-session.js';

/** `rooms` are the socket's last ones. `tidying` are its listeners of `disconnect`, which often leave rooms and clear data. */
export function watchLateChanges(
  socket: Socket,
  rooms: ReadonlySet<Room>,
  tidying: Handlers,
  endSession: (reason: UnrecoveredReason) => void,
): void {
  let hasEnded = false;
  const end = (reason: UnrecoveredReason) => {
    if (hasEnded) return;
    hasEnded = true;
    endSession(reason);
  };
  const matters = () => !hasEnded && tidying.state !== 'running';

  socket.join = (joined) => {
    if ([joined].flat().some((room) => !rooms.has(room))) end('changed');
  };
  socket.leave = (room) => {
    if (rooms.has(room) && matters()) end('changed');
  };
  socket.leaveAll = () => {
    if (matters()) end('changed');
  };
  socket.disconnect = () => {
    if (matters()) end('disconnected');
    return socket;
  };
  // At `disconnect().connect()`, Socket.IO closes the connection because of the second packet, and only then handles the first.
  socket.ondisconnect = () => end('disconnected');
  watchData(socket, matters, () => end('changed'));
}

/** Compares `socket.data` after each use. A reference that was taken earlier escapes this. */
function watchData(socket: Socket, matters: () => boolean, changed: () => void): void {
  let data = socket.data;
  let isComparing = false;
  const get = () => {
    if (isComparing || !matters()) return data;
    const before = textOfData(data);
    isComparing = true;
    queueMicrotask(() => {
      isComparing = false;
      if (textOfData(data) !== before) changed();
    });
    return data;
  };
  const set = (value: unknown) => {
    get();
    data = value;
  };
  Object.defineProperty(socket, 'data', { get, set });
}
