// Snapshots of `socket.data`, which the application can change at any time. Pure.

import { decodeFrame, tryToEncode } from '../frames.js';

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
