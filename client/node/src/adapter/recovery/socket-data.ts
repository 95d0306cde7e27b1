// Tells when the application uses `socket.data`, which it can change at any time. Pure.

import type { Socket } from '../socket-io.js';

const DATA = Symbol('data');
const ON_USE = Symbol('on use');

type Watched = Socket & { [DATA]?: unknown; [ON_USE]?: () => void };

const ACCESSORS = {
  get(this: Watched): unknown {
    this[ON_USE]!();
    return this[DATA];
  },
  set(this: Watched, data: unknown): void {
    this[ON_USE]!();
    this[DATA] = data;
  },
};

/** Calls the listener before each use of `socket.data`. It replaces an earlier one. */
export function onUseOfData(socket: Watched, listener: () => void): void {
  socket[DATA] = peekAtData(socket);
  socket[ON_USE] = listener;
  Object.defineProperty(socket, 'data', ACCESSORS);
}

/** `socket.data`, without counting as a use. */
export function peekAtData(socket: Watched): unknown {
  return socket[ON_USE] ? socket[DATA] : socket.data;
}
