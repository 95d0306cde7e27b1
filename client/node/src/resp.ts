// RESP3, Redis's protocol: https://redis.io/docs/latest/develop/reference/protocol-spec/
//
// The parser protects the client from a faulty server. It does not recurse, so nested values cannot exhaust the stack. It checks the size of
// a value before it waits for the rest, which limits memory. It continues where the last packet ended, so a long value is parsed only once.

import { CarillonError } from './error.js';

/** An argument of a command. */
export type Word = string | Buffer;

/** A reply. Maps are arrays of keys and values. An error reply is a value; the client throws it to the caller. */
export type Reply = Buffer | string | number | boolean | null | CarillonError | Reply[];

/** Maximum depth of nested arrays. COMMAND DOCS has seven levels. */
const DEPTH_MAX = 32;
/** Maximum length of errors and simple strings. */
const LINE_BYTES_MAX = 64 * 1024;
/** Memory of an element besides its bytes: a Buffer object takes about a hundred. */
const ELEMENT_BYTES = 128;

const CR = 13;
const LF = 10;
const [MINUS, ZERO, NINE] = [45, 48, 57];
const [STRING, ERROR, INTEGER, BULK, ARRAY, PUSH, MAP, SET, NULL] = [...'+-:$*>%~_'].map((type) => type.charCodeAt(0));
const [BOOLEAN, DOUBLE, BIG_NUMBER, BULK_ERROR, VERBATIM, ATTRIBUTE] = [...'#,(!=|'].map((type) => type.charCodeAt(0));

interface Frame {
  type: number;
  items: Reply[];
  left: number;
}

export class Parser {
  readonly #valueBytesMax: number;
  readonly #receive: (value: Reply, isPush: boolean) => void;
  /** Incomplete arrays, from the outermost to the innermost. */
  readonly #frames: Frame[] = [];
  /** Size of the current value so far. */
  #valueBytes = 0;
  /** The packets of an incomplete element, and the minimum size of the element. */
  #parts: Buffer[] = [];
  #partsBytes = 0;
  #bytesNeeded = 0;
  #input: Buffer = Buffer.alloc(0);
  #at = 0;
  #isStopped = false;

  constructor(valueBytesMax: number, receive: (value: Reply, isPush: boolean) => void) {
    this.#valueBytesMax = valueBytesMax;
    this.#receive = receive;
  }

  /** Parses a packet and passes on each complete value. Throws if the input is not RESP3 or exceeds a limit. */
  write(packet: Buffer): void {
    if (this.#partsBytes > 0) {
      this.#parts.push(packet);
      this.#partsBytes += packet.length;
      if (this.#partsBytes < this.#bytesNeeded) return;
      packet = Buffer.concat(this.#parts, this.#partsBytes);
      this.#parts = [];
      this.#partsBytes = 0;
    }
    this.#input = packet;
    this.#at = 0;
    while (this.#at < packet.length && !this.#isStopped) {
      const start = this.#at;
      this.#bytesNeeded = 0;
      if (this.#readElement()) continue;
      const rest = packet.subarray(start);
      if (this.#bytesNeeded === 0 && rest.length > LINE_BYTES_MAX) throw broken(`a line of more than ${LINE_BYTES_MAX} bytes`);
      this.#parts = [rest];
      this.#partsBytes = rest.length;
      return;
    }
  }

  /** Stops: no further value is passed on. */
  stop(): void {
    this.#isStopped = true;
    this.#parts = [];
  }

  /** Returns false if the element is incomplete. */
  #readElement(): boolean {
    const type = this.#input[this.#at]!;
    switch (type) {
      case BULK:
      case VERBATIM:
      case BULK_ERROR:
        return this.#readBulk(type);
      case INTEGER: {
        const value = this.#readInteger();
        if (value === undefined) return false;
        this.#add(value);
        return true;
      }
      case PUSH:
      case ARRAY:
      case SET:
      case MAP:
      case ATTRIBUTE:
        return this.#readHeader(type);
      default:
        return this.#readLine(type);
    }
  }

  #readBulk(type: number): boolean {
    const start = this.#at;
    const length = this.#readInteger();
    if (length === undefined) return false;
    if (length === -1) {
      this.#add(null);
      return true;
    }
    if (length < 0) throw broken(`a string of ${length} bytes`);
    this.#checkCost(length);
    const from = this.#at;
    const end = from + length;
    if (end + 2 > this.#input.length) {
      this.#at = start;
      this.#bytesNeeded = end + 2 - start;
      return false;
    }
    if (this.#input[end] !== CR || this.#input[end + 1] !== LF) throw broken(`a string that does not end after ${length} bytes`);
    this.#at = end + 2;
    this.#valueBytes += length;
    // A verbatim string begins with its format: `txt:`.
    const value = this.#input.subarray(type === VERBATIM ? Math.min(from + 4, end) : from, end);
    this.#add(type === BULK_ERROR ? new CarillonError('REPLY', value.toString()) : value);
    return true;
  }

  #readHeader(type: number): boolean {
    if (type === PUSH && this.#frames.length > 0) throw broken('a push inside another value');
    const length = this.#readInteger();
    if (length === undefined) return false;
    if (length === -1 && type === ARRAY) {
      this.#add(null);
      return true;
    }
    if (length < 0) throw broken(`an array of ${length} elements`);
    const left = type === MAP || type === ATTRIBUTE ? 2 * length : length;
    this.#checkCost(left * ELEMENT_BYTES);
    if (left > 0) {
      if (this.#frames.length === DEPTH_MAX) throw broken(`more than ${DEPTH_MAX} nested arrays`);
      this.#frames.push({ type, items: [], left });
    } else if (type === PUSH) {
      this.#receive([], true);
    } else if (type !== ATTRIBUTE) {
      this.#add([]);
    }
    return true;
  }

  #readLine(type: number): boolean {
    const end = this.#input.indexOf(CR, this.#at);
    if (end < 0 || end + 1 === this.#input.length) return false;
    if (this.#input[end + 1] !== LF) throw broken('a line without a line feed');
    const text = this.#input.toString('utf8', this.#at + 1, end);
    this.#checkCost(text.length);
    this.#at = end + 2;
    this.#valueBytes += text.length;
    this.#add(lineValue(type, text));
    return true;
  }

  /** Reads the number after the type, and the end of the line. Returns undefined if the line is incomplete. */
  #readInteger(): number | undefined {
    const input = this.#input;
    let at = this.#at + 1;
    const isNegative = input[at] === MINUS;
    if (isNegative) at += 1;
    const first = at;
    let value = 0;
    for (; at < input.length && input[at] !== CR; at += 1) {
      const digit = input[at]!;
      if (digit < ZERO || digit > NINE || at - first > 18) throw broken('a length that is not a number');
      value = value * 10 + digit - ZERO;
    }
    if (at + 1 >= input.length) return undefined;
    if (at === first || input[at + 1] !== LF) throw broken('a length that is not a number');
    this.#at = at + 2;
    return isNegative ? -value : value;
  }

  /** Must be called before waiting for the rest of a value. */
  #checkCost(bytes: number): void {
    if (this.#valueBytes + bytes > this.#valueBytesMax) {
      throw broken(`a value of more than ${this.#valueBytesMax} bytes; raise replyBytesMax if this is intended`);
    }
  }

  /** Adds an element to its array. If the array is then complete, it is added to the enclosing one. */
  #add(value: Reply): void {
    for (;;) {
      const frame = this.#frames.at(-1);
      if (!frame) {
        this.#valueBytes = 0;
        this.#receive(value, false);
        return;
      }
      frame.items.push(value);
      this.#valueBytes += ELEMENT_BYTES;
      frame.left -= 1;
      if (frame.left > 0) return;
      this.#frames.pop();
      // Attributes describe the next value, and are ignored.
      if (frame.type === ATTRIBUTE) return;
      if (frame.type === PUSH) {
        this.#valueBytes = 0;
        this.#receive(frame.items, true);
        return;
      }
      value = frame.items;
    }
  }
}

function lineValue(type: number, text: string): Reply {
  switch (type) {
    case STRING:
    case BIG_NUMBER:
      return text;
    case ERROR:
      return new CarillonError('REPLY', text);
    case NULL:
      return null;
    case BOOLEAN:
      return text === 't';
    case DOUBLE:
      return text === 'inf' ? Infinity : text === '-inf' ? -Infinity : Number(text);
    default:
      throw broken(
        `a value of the type ${JSON.stringify(String.fromCharCode(type))}; check that the address belongs to a Redis-compatible server, and whether it requires TLS`,
      );
  }
}

/** Throws if the value is not a Buffer. */
export function bytesOf(value: Reply | undefined): Buffer {
  if (!Buffer.isBuffer(value)) throw broken('an incomplete message');
  return value;
}

export function listOf(value: Reply | undefined): Reply[] {
  if (!Array.isArray(value)) throw broken('an incomplete message');
  return value;
}

export function numberOf(value: Reply | undefined): number {
  if (typeof value !== 'number') throw broken('an incomplete message');
  return value;
}

function broken(what: string): CarillonError {
  return new CarillonError('PROTOCOL', `the server sent ${what}`);
}

/** Encodes a command. */
export function encode(words: readonly Word[]): Buffer {
  const lengths = words.map((word) => (typeof word === 'string' ? Buffer.byteLength(word) : word.length));
  const headers = lengths.map((length) => `$${length}\r\n`);
  const first = `*${words.length}\r\n`;
  let size = first.length;
  for (let index = 0; index < words.length; index += 1) size += headers[index]!.length + lengths[index]! + 2;
  const bytes = Buffer.allocUnsafe(size);
  let at = bytes.write(first, 0, 'latin1');
  for (let index = 0; index < words.length; index += 1) {
    const word = words[index]!;
    at += bytes.write(headers[index]!, at, 'latin1');
    at += typeof word === 'string' ? bytes.write(word, at) : word.copy(bytes, at);
    bytes[at] = CR;
    bytes[at + 1] = LF;
    at += 2;
  }
  return bytes;
}

/** Encodes a reply with the types of RESP2. */
export function encodeReply(reply: Reply): Buffer {
  if (Buffer.isBuffer(reply)) return Buffer.concat([Buffer.from(`$${reply.length}\r\n`), reply, Buffer.from('\r\n')]);
  if (Array.isArray(reply)) return Buffer.concat([Buffer.from(`*${reply.length}\r\n`), ...reply.map(encodeReply)]);
  if (reply === null) return Buffer.from('$-1\r\n');
  if (reply instanceof CarillonError) return Buffer.from(`-${reply.message.replace(/[\r\n]+/g, ' ')}\r\n`);
  if (typeof reply === 'boolean') return Buffer.from(`:${Number(reply)}\r\n`);
  if (Number.isInteger(reply)) return Buffer.from(`:${reply}\r\n`);
  return typeof reply === 'string' ? Buffer.from(`+${reply}\r\n`) : encodeReply(Buffer.from(String(reply)));
}
