import { type Reply, type Word } from './resp.js';

/** The types that ioredis and node-redis accept as channel, payload and argument. */
export type Argument = string | Buffer | Uint8Array | number;

/** As in ioredis, undefined and null are empty. */
export function toWord(argument: Argument): Word {
  if (typeof argument === 'string' || Buffer.isBuffer(argument)) return argument;
  if (argument === undefined || argument === null) return '';
  return argument instanceof Uint8Array ? Buffer.from(argument.buffer, argument.byteOffset, argument.byteLength) : String(argument);
}

/** Without the optional arguments at the end. Removing any other would move the next one into its place. */
export function withoutOmitted<Item>(args: readonly Item[]): Item[] {
  return args.slice(0, args.findLastIndex((argument) => argument !== undefined) + 1);
}

/** A string with one character for each byte. As UTF-8, different binary names could become the same string. */
export function keyOf(word: Word): string {
  return (typeof word === 'string' ? Buffer.from(word) : word).toString('latin1');
}

/** The words of all options that have a value: each name, then its value. An option that is `true` has only its name. */
export function named(options: Record<string, Argument | boolean | undefined>): Argument[] {
  return Object.entries(options).flatMap(([name, value]) =>
    value === undefined || value === false ? [] : value === true ? [name] : [name, value],
  );
}

/** The name of a command in upper case. */
export function commandOf(words: readonly Word[]): string {
  return String(words[0]).toUpperCase();
}

/** Converts all Buffers of a reply to strings. */
export function toText(reply: Reply): Reply {
  if (Buffer.isBuffer(reply)) return reply.toString();
  return Array.isArray(reply) ? reply.map(toText) : reply;
}

/** Converts a map to a list of `[key, value]`. */
export function inPairs(reply: Reply): Reply {
  if (!Array.isArray(reply)) return reply;
  return Array.from({ length: reply.length / 2 }, (_, at) => reply.slice(2 * at, 2 * at + 2));
}
