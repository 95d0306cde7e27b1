// Which commands without a reply can be sent again to a server without sessions, such as a Redis. They may run twice.

import type { Word } from './resp.js';
import { commandOf } from './words.js';

/**
 * - `read`: changes nothing.
 * - `repeatable`: running it twice has the same effect and reply as running it once, or subscribers drop the copy.
 * - `once`: everything else, including unknown commands.
 */
export type Effect = 'read' | 'repeatable' | 'once';

const setOf = (names: string) => new Set(names.split(/\s+/));

const READS =
  setOf(`COMMAND DBSIZE ECHO EVAL_RO EVALSHA_RO EXISTS EXPIRETIME GET GETRANGE INFO KEYS MGET OBJECT PEXPIRETIME PING PTTL PUBSUB
  RANDOMKEY ROLE SCAN STRLEN SUBSTR TIME TOUCH TTL TYPE UNWATCH XINFO XLEN XRANGE XREAD XREVRANGE`);
const REPEATABLE = setOf('MSET PSETEX PUBLISH SETEX SETRANGE SPUBLISH');

/** The effect of a command, or of the commands of a transaction together. */
export function effectOf(commands: readonly (readonly Word[])[]): Effect {
  const [first = 'read', ...others] = commands.map(effectOfOne);
  // The second time, a read would see the changes of its own transaction.
  return others.every((effect) => effect === first) ? first : 'once';
}

function effectOfOne(words: readonly Word[]): Effect {
  const command = commandOf(words);
  if (READS.has(command)) return 'read';
  return REPEATABLE.has(command) || hasRepeatableForm(command, words) ? 'repeatable' : 'once';
}

function hasRepeatableForm(command: string, words: readonly Word[]): boolean {
  switch (command) {
    case 'SET':
      return !words.slice(3).some((option) => /^(NX|GET|IF.*)$/i.test(String(option)));
    // A deadline in the past deletes the key, which changes the second reply.
    case 'EXPIRE':
    case 'PEXPIRE':
      return words.length === 3 && Number(words[2]) > 0;
    case 'GETEX':
      return !/AT$/i.test(String(words[2]));
    case 'SCRIPT':
      return /^(LOAD|EXISTS)$/i.test(String(words[1]));
    default:
      return false;
  }
}
