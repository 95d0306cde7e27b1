import {
  type Arguments,
  IOREDIS_METHODS,
  type IoredisResults,
  NODE_REDIS_METHODS,
  type NodeRedisResults,
  defineMethods,
} from './commands.js';
import { handled } from './error.js';
import type { Reply, Word } from './resp.js';
import { type Argument, toText, toWord } from './words.js';

export interface Transaction<Result> extends Record<
  keyof IoredisResults | keyof NodeRedisResults,
  (...args: Arguments[]) => Transaction<Result>
> {}

/** Collects the commands of a transaction, like `multi()` in ioredis and node-redis. */
export class Transaction<Result> {
  readonly #commands: Word[][] = [];
  readonly #send: (commands: readonly Word[][]) => Promise<Reply>;
  readonly #convert: (reply: Reply) => Result;

  constructor(send: (commands: readonly Word[][]) => Promise<Reply>, convert: (reply: Reply) => Result) {
    this.#send = send;
    this.#convert = convert;
  }

  /** Adds any command. Arguments can be lists. */
  call(command: string, ...args: readonly (Argument | readonly Argument[])[]): this {
    this.#commands.push([command, ...args.flat().map(toWord)]);
    return this;
  }

  get(key: Argument): this {
    return this.call('GET', key);
  }

  set(key: Argument, value: Argument, ...options: readonly Argument[]): this {
    return this.call('SET', key, value, ...options);
  }

  del(...keys: readonly (Argument | readonly Argument[])[]): this {
    return this.call('DEL', ...keys);
  }

  /**
   * Executes the transaction. Resolves with the results of all commands, or with null if a watched key has changed. An unhandled rejection does
   * not end the process.
   */
  exec(): Promise<Result[] | null> {
    return handled(this.#execute());
  }

  async #execute(): Promise<Result[] | null> {
    const replies = toText(await this.#send(this.#commands));
    return Array.isArray(replies) ? replies.map(this.#convert) : null;
  }
}

defineMethods(Transaction.prototype, [...IOREDIS_METHODS, ...NODE_REDIS_METHODS], (transaction, command, args) =>
  transaction.call(command, ...args),
);
