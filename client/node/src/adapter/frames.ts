// Encodes messages between Socket.IO servers: JSON, followed by binary data.

import { randomBytes } from 'node:crypto';

/** Replaces binary data in the JSON. It is random, so that a client cannot forge a reference to the data of another one. */
const MARK = randomBytes(12).toString('base64url');
const LENGTH_BYTES = 4;

type Binary = ArrayBuffer | ArrayBufferView;

export function encodeFrame(message: object): Buffer {
  if (!hasBinary(message)) return Buffer.from(JSON.stringify(message));
  const parts: Binary[] = [];
  const text = JSON.stringify(message, function (this: Record<string, unknown>, key: string, value: unknown) {
    // `value` is the result of toJSON, which turns a Buffer into an object.
    const original = this[key];
    return isBinary(original) ? { [MARK]: parts.push(original) - 1 } : value;
  });
  // A zero byte, with which JSON cannot begin; then the mark, the JSON and the binary parts, each preceded by its length.
  const pieces: Buffer[] = [Buffer.from([0])];
  for (const part of [Buffer.from(MARK), Buffer.from(text), ...parts.map(bytesIn)]) {
    const length = Buffer.alloc(LENGTH_BYTES);
    length.writeUInt32BE(part.length);
    pieces.push(length, part);
  }
  return Buffer.concat(pieces);
}

/** Undefined if JSON cannot express the value, for instance because of a cycle. */
export function tryToEncode(value: object): Buffer | undefined {
  try {
    return encodeFrame(value);
  } catch {
    return undefined;
  }
}

/** Throws if the bytes are not a valid frame. */
export function decodeFrame(bytes: Buffer): unknown {
  if (bytes[0] !== 0) return JSON.parse(bytes.toString());
  const parts: Buffer[] = [];
  for (let at = 1; at < bytes.length;) {
    const start = at + LENGTH_BYTES;
    at = start + bytes.readUInt32BE(at);
    if (at > bytes.length) throw new RangeError('the frame is incomplete');
    parts.push(bytes.subarray(start, at));
  }
  const [mark, text, ...binary] = parts;
  if (!mark || !text) throw new RangeError('the frame is incomplete');
  return withBinary(JSON.parse(text.toString()), mark.toString(), binary);
}

/** Without recursion: a reviver of JSON.parse overflows the stack at a depth that can still be encoded. */
function withBinary(root: object, mark: string, binary: Buffer[]): object {
  const parents = [root as Record<string, unknown>];
  for (const parent of parents) {
    for (const key of Object.keys(parent)) {
      const value = parent[key] as Record<string, unknown> | null;
      if (typeof value !== 'object' || value === null) continue;
      if (typeof value[mark] === 'number') parent[key] = binary[value[mark]];
      else parents.push(value);
    }
  }
  return root;
}

function isBinary(value: unknown): value is Binary {
  return ArrayBuffer.isView(value) || value instanceof ArrayBuffer;
}

function bytesIn(value: Binary): Buffer {
  return ArrayBuffer.isView(value) ? Buffer.from(value.buffer, value.byteOffset, value.byteLength) : Buffer.from(value);
}

/** `isResult`: the value is the result of a toJSON. JSON does not call toJSON of the result, which can be the same object. */
function hasBinary(value: unknown, isResult = false): boolean {
  if (typeof value !== 'object' || value === null) return false;
  if (isBinary(value)) return true;
  const { toJSON } = value as { toJSON?: unknown };
  if (typeof toJSON === 'function' && !isResult) return hasBinary(toJSON.call(value), true);
  if (Array.isArray(value)) return value.some((item) => hasBinary(item));
  for (const key in value)
    if (Object.prototype.hasOwnProperty.call(value, key) && hasBinary((value as Record<string, unknown>)[key])) return true;
  return false;
}
