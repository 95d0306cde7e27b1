// The commands about keys, as methods of clients and transactions.

import type { Reply } from './resp.js';
import { type Argument, withoutOmitted } from './words.js';

/** Commands with the same arguments and replies in ioredis and node-redis, by their result, in the spelling of node-redis. */
const PLAIN = {
  number: [
    'append',
    'dbSize',
    'decr',
    'decrBy',
    'exists',
    'expire',
    'expireAt',
    'expireTime',
    'incr',
    'incrBy',
    'mSetNX',
    'persist',
    'pExpire',
    'pExpireAt',
    'pExpireTime',
    'pTTL',
    'renameNX',
    'setNX',
    'setRange',
    'strLen',
    'touch',
    'ttl',
    'unlink',
    'xDel',
    'xLen',
  ],
  string: ['flushAll', 'flushDb', 'getRange', 'incrByFloat', 'mSet', 'pSetEx', 'rename', 'setEx', 'type'],
  optional: ['getDel', 'getSet', 'randomKey'],
  strings: ['keys'],
  optionals: ['mGet'],
} as const;

interface Results {
  number: number;
  string: string;
  optional: string | null;
  strings: string[];
  optionals: (string | null)[];
}

/** Commands that are plain only in ioredis. node-redis has objects for their options or replies. */
const IOREDIS_ONLY = [
  'copy',
  'eval',
  'eval_ro',
  'evalsha',
  'evalsha_ro',
  'getex',
  'object',
  'scan',
  'script',
  'substr',
  'xinfo',
  'xrevrange',
  'xsetid',
  'xtrim',
] as const;

/** An argument, a list of them, or keys with their values as for MSET. */
export type Arguments = Argument | readonly Arguments[] | ReadonlyMap<Argument, Argument> | { readonly [key: string]: Argument };

/** The result of each method. */
export type NodeRedisResults = { [Result in keyof Results as (typeof PLAIN)[Result][number]]: Results[Result] };
export type IoredisResults = { [Name in keyof NodeRedisResults as Lowercase<Name>]: NodeRedisResults[Name] } & Record<
  (typeof IOREDIS_ONLY)[number],
  Reply
>;

export const NODE_REDIS_METHODS: readonly string[] = Object.values(PLAIN).flat();
export const IOREDIS_METHODS: readonly string[] = [...NODE_REDIS_METHODS.map((name) => name.toLowerCase()), ...IOREDIS_ONLY];

/** Adds a method for each name to a class. */
export function defineMethods<Target>(
  prototype: Target,
  names: readonly string[],
  run: (target: Target, command: string, args: Argument[]) => unknown,
): void {
  for (const name of names) {
    const command = name.toUpperCase();
    const flatten = command.startsWith('MSET') ? keysAndValues : (argument: unknown) => argument;
    function value(this: Target, ...args: unknown[]): unknown {
      return run(this, command, withoutOmitted(args).map(flatten).flat(2) as Argument[]);
    }
    Object.defineProperty(prototype, name, { value, writable: true, configurable: true });
  }
}

function keysAndValues(argument: unknown, at: number): unknown {
  if (at > 0 || typeof argument !== 'object' || argument === null || Array.isArray(argument) || argument instanceof Uint8Array)
    return argument;
  return argument instanceof Map ? [...argument] : Object.entries(argument);
}
