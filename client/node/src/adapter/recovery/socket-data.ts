// `socket.data`, which the application can change at any time: snapshots of it, and who uses it. Pure.

import { decodeFrame, tryToEncode } from '../frames.js';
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

/** Undefined if JSON cannot express the data. */
export function textOfData(data: unknown): string | undefined {
  return tryToEncode([data])?.toString('latin1');
}

export function dataIn(text: string): unknown {
  return (decodeFrame(Buffer.from(text, 'latin1')) as [unknown])[0];
}

/** Whether the data has a Map or a Set, whose contents JSON drops. */
export function hasCollection(data: unknown): boolean {
  const values = new Set([data]);
  for (const value of values) {
    if (typeof value !== 'object' || value === null || 'toJSON' in value || ArrayBuffer.isView(value)) continue;
    if (value instanceof Map || value instanceof Set) return true;
    for (const inner of Object.values(value)) values.add(inner);
  }
  return false;
}
