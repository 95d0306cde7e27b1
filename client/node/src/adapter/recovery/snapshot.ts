// `socket.data` as keepers store it: in JSON, and beside it the fields that JSON would change. Pure.

import { deserialize, serialize } from 'node:v8';
import { decodeFrame, encodeFrame } from '../frames.js';

type Fields = Record<string, unknown>;

export interface Snapshot {
  /** A frame, with one character for each byte. */
  json: string;
  /** `Extras` in JSON, if JSON would change the data. */
  extras: string | undefined;
}

interface Extras {
  /** The fields that only `structuredClone` can copy, in its format and in Base64. */
  cloned?: string | undefined;
  /** The fields that nothing can copy, such as an instance of a class. `true` if that is the data itself. */
  lost: string[] | true;
}

export interface Restored {
  data: unknown;
  /** Called with the data after the middleware, which can write a lost field again. Returns the name of one that is still lost. */
  lacking(data: unknown): string | undefined;
}

const PLAIN: ReadonlySet<unknown> = new Set([Object.prototype, Array.prototype, null]);
/** Without their subclasses, which a copy would turn into the base class. */
const CLONED: ReadonlySet<unknown> = new Set(
  [Date, RegExp, Map, Set, ArrayBuffer, DataView, Int8Array, Uint8Array, Uint8ClampedArray, Int16Array, Uint16Array, Int32Array]
    .concat([Uint32Array, Float32Array, Float64Array, BigInt64Array, BigUint64Array] as never[])
    .map(({ prototype }) => prototype),
);

/** Undefined if JSON cannot express the data, for instance because of a cycle. */
export function snapshotOf(data: unknown): Snapshot | undefined {
  try {
    return { json: encodeFrame([data]).toString('latin1'), extras: copyOf(data) === 'json' ? undefined : JSON.stringify(extrasOf(data)) };
  } catch {
    return undefined;
  }
}

export function isSameSnapshot(a: Snapshot | undefined, b: Snapshot | undefined): boolean {
  return a?.json === b?.json && a?.extras === b?.extras;
}

export function jsonIn({ json }: Snapshot): unknown {
  return (decodeFrame(Buffer.from(json, 'latin1')) as [unknown])[0];
}

/** `json` is the result of `jsonIn`. */
export function restore(json: unknown, extras: string): Restored {
  const { cloned, lost } = JSON.parse(extras) as Extras;
  if (lost === true) return { data: json, lacking: (data) => (data === json || hasFields(data) ? 'socket.data' : undefined) };
  const fields = cloned === undefined ? {} : tryToDeserialize(cloned);
  if (!fields) return { data: json, lacking: () => 'socket.data' };
  const given = { ...(json as Fields), ...fields };
  return {
    data: { ...given },
    lacking: (data) => lost.filter((name) => Object(data)[name] === given[name]).map((name) => `socket.data.${name}`)[0],
  };
}

/** A newer Node.js can have a newer format. */
function tryToDeserialize(text: string): Fields | undefined {
  try {
    return deserialize(Buffer.from(text, 'base64')) as Fields;
  } catch {
    return undefined;
  }
}

function extrasOf(data: unknown): Extras {
  if (!hasFields(data)) return { lost: true };
  const { clone, none = [] } = Object.groupBy(Object.entries(data), ([, value]) => copyOf(value));
  return { cloned: clone && serialize(Object.fromEntries(clone)).toString('base64'), lost: none.map(([name]) => name) };
}

export function hasFields(data: unknown): data is Fields {
  return typeof data === 'object' && data !== null && !Array.isArray(data) && isPlain(data);
}

function isPlain(value: object): boolean {
  return (
    PLAIN.has(Object.getPrototypeOf(value)) &&
    !Object.getOwnPropertySymbols(value).some((key) => Object.prototype.propertyIsEnumerable.call(value, key))
  );
}

/** The simplest way to copy a value without a change. */
function copyOf(root: unknown): 'json' | 'clone' | 'none' {
  let isJson = true;
  const objects = new Set<object>();
  const canCopy = (value: unknown): boolean => {
    if (typeof value === 'object') return value === null || Boolean(objects.add(value));
    if (typeof value === 'number') isJson &&= Number.isFinite(value) && !Object.is(value, -0);
    else if (value === undefined || typeof value === 'bigint') isJson = false;
    return typeof value !== 'function' && typeof value !== 'symbol';
  };
  if (!canCopy(root)) return 'none';
  for (const object of objects) {
    if (isPlain(object)) {
      const values = Object.values(object);
      // An array can have holes and named fields.
      if (Array.isArray(object) && values.length !== object.length) isJson = false;
      if (!values.every(canCopy)) return 'none';
    } else if (!Buffer.isBuffer(object)) {
      isJson = false;
      if (!CLONED.has(Object.getPrototypeOf(object))) return 'none';
      if ((object instanceof Map || object instanceof Set) && ![...object.keys(), ...object.values()].every(canCopy)) return 'none';
    }
  }
  return isJson ? 'json' : 'clone';
}

/** Whether the data has a Map or a Set. A server of 0.4.0 must refuse it, because it reads only the JSON. */
export function hasCollection(data: unknown): boolean {
  const values = new Set([data]);
  for (const value of values) {
    if (typeof value !== 'object' || value === null || 'toJSON' in value || ArrayBuffer.isView(value)) continue;
    if (value instanceof Map || value instanceof Set) return true;
    for (const inner of Object.values(value)) values.add(inner);
  }
  return false;
}
