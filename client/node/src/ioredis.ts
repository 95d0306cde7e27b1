import { Readable } from 'node:stream';
import { Client } from './client.js';
import { type Arguments, IOREDIS_METHODS, type IoredisResults, defineMethods } from './commands.js';
import { handled } from './error.js';
import type { Reply } from './resp.js';
import type { Kind, Settled } from './subscriptions.js';
import { Transaction } from './transaction.js';
import { type Argument, inPairs, named, toText, toWord, withoutOmitted } from './words.js';

type Callback = (error: Error | null, reply?: Reply) => void;
/** Names as separate arguments or as lists. A function as the last argument is a callback. */
type Names = (Argument | readonly Argument[] | Callback)[];

/** Each message is emitted twice, as in ioredis: with strings, and with Buffers. */
const EVENTS = { channel: 'message', pattern: 'pmessage', shard: 'smessage' } as const;

type Methods = { [Name in keyof IoredisResults]: (...args: (Arguments | Callback)[]) => Promise<IoredisResults[Name]> };
export interface IoredisClient extends Methods {}

/**
 * A client with the pub/sub methods and events of ioredis. Socket.IO's adapters accept it instead of `new Redis()`.
 *
 * Events: `message`, `pmessage`, `smessage`, and their forms with Buffers, such as `messageBuffer`; `connect`, `ready`, `close`,
 * `reconnecting`, `end`, `error`; and `gap` and `resumed`.
 */
export class IoredisClient extends Client {
  /** Adapters use this to check whether they must connect the client. */
  readonly options = { lazyConnect: false } as const;

  /** Resolves with the number of receivers. With Carillon, this includes all nodes. */
  publish(channel: Argument, message: Argument, callback?: Callback): Promise<number> {
    return settle(this.requests.send(['PUBLISH', toWord(channel), toWord(message)]) as Promise<number>, callback);
  }

  /** Publishes to a shard channel. */
  spublish(channel: Argument, message: Argument, callback?: Callback): Promise<number> {
    return settle(this.requests.send(['SPUBLISH', toWord(channel), toWord(message)]) as Promise<number>, callback);
  }

  /** Resolves with the number of subscriptions when a server has confirmed all names. */
  subscribe(...names: Names): Promise<number> {
    return this.#change('add', 'channel', names);
  }

  psubscribe(...patterns: Names): Promise<number> {
    return this.#change('add', 'pattern', patterns);
  }

  ssubscribe(...names: Names): Promise<number> {
    return this.#change('add', 'shard', names);
  }

  /** Without a name, unsubscribes from all channels. */
  unsubscribe(...names: Names): Promise<number> {
    return this.#change('remove', 'channel', names);
  }

  punsubscribe(...patterns: Names): Promise<number> {
    return this.#change('remove', 'pattern', patterns);
  }

  sunsubscribe(...names: Names): Promise<number> {
    return this.#change('remove', 'shard', names);
  }

  /** Sends any command that has one reply. Arguments can be lists. A function as the last argument is a callback. */
  call(command: string, ...args: (Argument | readonly Argument[] | Callback | undefined)[]): Promise<Reply> {
    const callback = typeof args.at(-1) === 'function' ? (args.pop() as Callback) : undefined;
    const words = withoutOmitted(args.flat()) as Argument[];
    return settle(this.command([command, ...words.map(toWord)]).then(toText), callback);
  }

  /** The older name of `call`. */
  send_command(command: string, args: readonly Argument[] = [], callback?: Callback): Promise<Reply> {
    return this.call(command, args, callback);
  }

  ping(): Promise<Reply> {
    return this.call('PING');
  }

  get(key: Argument, callback?: Callback): Promise<Reply> {
    return this.call('GET', key, callback);
  }

  /** With the options of SET, such as `"PX", 5000`. */
  set(key: Argument, value: Argument, ...options: Argument[]): Promise<Reply> {
    return this.call('SET', key, value, ...options);
  }

  del(...keys: (Argument | readonly Argument[])[]): Promise<Reply> {
    return this.call('DEL', ...keys);
  }

  /** A stream of lists of keys. There is no `scanIterator` here: packages take a client with that method for node-redis. */
  scanStream({ match, count, type }: { match?: string; count?: number; type?: string } = {}): Readable {
    return Readable.from(this.scanPages('0', named({ MATCH: match, COUNT: count, TYPE: type })));
  }

  /** Resolves with the id of the entry. */
  xadd(...args: (Argument | readonly Argument[])[]): Promise<Reply> {
    return this.call('XADD', ...args);
  }

  /** Resolves with a list of `[id, [field, value, …]]`. */
  xrange(...args: (Argument | readonly Argument[])[]): Promise<Reply> {
    return this.call('XRANGE', ...args);
  }

  /** Resolves with a list of `[stream, entries]`, or with null. BLOCK needs a separate client, because later commands wait for it. */
  async xread(...args: (Argument | readonly Argument[])[]): Promise<Reply> {
    return inPairs(await this.call('XREAD', ...args));
  }

  /** Starts a transaction. */
  multi(): Transaction<[Error | null, Reply]> {
    return new Transaction(
      (commands) => this.requests.sendTogether(commands),
      (reply) => (reply instanceof Error ? [reply, null] : [null, reply]),
    );
  }

  /** Resolves when the client is ready. Calling it is optional: the client connects automatically. */
  connect(): Promise<void> {
    return this.ready();
  }

  /** Waits for all replies, then closes. */
  async quit(): Promise<'OK'> {
    await this.finish();
    return 'OK';
  }

  /** Closes immediately. */
  disconnect(): void {
    this.destroy();
  }

  /** Creates another client of the same servers. */
  duplicate(): IoredisClient {
    return this.adopt(new IoredisClient(this.addresses, this.settings));
  }

  protected deliver(kind: Kind, pattern: Buffer | null, channel: Buffer, payload: Buffer): void {
    const event = EVENTS[kind];
    // As in ioredis, the pattern is a string in both events.
    const name = pattern ? [pattern.toString()] : [];
    if (this.listenerCount(event) > 0) this.emit(event, ...name, channel.toString(), payload.toString());
    this.emit(`${event}Buffer`, ...name, channel, payload);
  }

  #change(how: 'add' | 'remove', kind: Kind, names: Names): Promise<number> {
    const callback = typeof names.at(-1) === 'function' ? (names.pop() as Callback) : undefined;
    const all = (names.flat() as Argument[]).map(toWord);
    const promise = new Promise<number>((resolve, reject) => {
      const settled: Settled = (error) => (error ? reject(error) : resolve(this.subscriptions.size));
      if (how === 'add') this.subscribeTo(kind, all, settled);
      else this.unsubscribeFrom(kind, all.length > 0 ? all : undefined, settled);
    });
    return settle(promise, callback);
  }
}

// The last argument can be a callback.
defineMethods(IoredisClient.prototype, IOREDIS_METHODS, (client, command, args) => client.call(command, args.slice(0, -1), args.at(-1)));

/** The adapters do not handle rejections, which must not end the process. */
function settle<T extends Reply>(promise: Promise<T>, callback?: Callback): Promise<T> {
  if (callback)
    promise.then(
      (reply) => callback(null, reply),
      (error: Error) => callback(error),
    );
  return handled(promise);
}
