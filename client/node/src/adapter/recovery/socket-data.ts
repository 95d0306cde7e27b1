// Snapshots of `socket.data`, which the application can change at any time. Pure.

import { decodeFrame, encodeFrame, hasBinary } from '../frames.js';

/** Undefined if JSON cannot express the data. */
export function textOfData(data: unknown): string | undefined {
  try {
    return hasBinary(data) ? encodeFrame([data]).toString('latin1') : JSON.stringify([data]);
  } catch {
    return undefined;
  }
}

export function dataIn(text: string): unknown {
  return ((text.startsWith('[') ? JSON.parse(text) : decodeFrame(Buffer.from(text, 'latin1'))) as [unknown])[0];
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
