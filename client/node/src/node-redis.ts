import { Client } from './client.js';
import { type Arguments, NODE_REDIS_METHODS, type NodeRedisResults, defineMethods } from './commands.js';
import { handled } from './error.js';
import type { Reply } from './resp.js';
import type { Kind, Settled } from './subscriptions.js';
import { Transaction } from './transaction.js';
import { type Argument, inPairs, keyOf, named, toText, toWord } from './words.js';

/** Both arguments are Buffers if the last argument of `subscribe` is `true`. */
type Listener<IsBuffer extends boolean> = (
  message: IsBuffer extends true ? Buffer : string,
  channel: IsBuffer extends true ? Buffer : string,
) => unknown;
type AnyListener = (message: never, channel: never) => unknown;
type Names = string | Buffer | readonly (string | Buffer)[];

interface Subscription {
  listener: (message: unknown, channel: unknown) => unknown;
  isBuffer: boolean;
}

/** The entries that XADD removes. */
export interface Trim {
  strategy?: 'MAXLEN' | 'MINID';
  strategyModifier?: '=' | '~';
  threshold: Argument;
}

/** A stream, and the id after which to read. */
export interface StreamPosition {
  key: Argument;
  id: Argument;
}

/** An entry of a stream. */
export interface StreamMessage {
  id: string;
  message: Record<string, string>;
}

/** The entries of one stream. */
export interface StreamMessages {
  name: string;
  messages: StreamMessage[];
}

/** When a key expires: `{ type: "EX", value: 5 }`, or `{ EX: 5 }` as in node-redis 4. */
export interface Expiry {
  type?: 'EX' | 'PX' | 'EXAT' | 'PXAT' | 'KEEPTTL' | 'PERSIST';
  value?: number;
  EX?: number;
  PX?: number;
  EXAT?: number;
  PXAT?: number;
  KEEPTTL?: boolean;
  PERSIST?: boolean;
}

export interface SetOptions extends Omit<Expiry, 'type' | 'value' | 'PERSIST'> {
  expiration?: Expiry | 'KEEPTTL';
  condition?: 'NX' | 'XX';
  NX?: boolean;
  XX?: boolean;
  GET?: boolean;
}

export interface ScanOptions {
  MATCH?: string;
  COUNT?: number;
  TYPE?: string;
}

export interface ScriptOptions {
  keys?: readonly Argument[];
  arguments?: readonly Argument[];
}

type Methods = { [Name in keyof NodeRedisResults]: (...args: Arguments[]) => Promise<NodeRedisResults[Name]> };
export interface NodeRedisClient extends Methods {}

/**
 * A client with the pub/sub methods and events of node-redis (`createClient`).
 *
 * Events: `connect`, `ready`, `reconnecting`, `end`, `error`; and `gap` and `resumed`.
 */
export class NodeRedisClient extends Client {
  /** By `keyOf` of the name. */
  readonly #listeners = {
    channel: new Map<string, Subscription[]>(),
    pattern: new Map<string, Subscription[]>(),
    shard: new Map<string, Subscription[]>(),
  };

  get isReady(): boolean {
    return this.status === 'ready';
  }

  get isOpen(): boolean {
    return this.status !== 'end';
  }

  /** Resolves when the client is ready. Calling it is optional: the client connects automatically. */
  connect(): Promise<this> {
    return handled(this.ready().then(() => this));
  }

  /** Resolves with the number of receivers. With Carillon, this includes all nodes. */
  publish(channel: Argument, message: Argument): Promise<number> {
    return this.requests.send(['PUBLISH', toWord(channel), toWord(message)]) as Promise<number>;
  }

  /** Publishes to a shard channel. */
  sPublish(channel: Argument, message: Argument): Promise<number> {
    return this.requests.send(['SPUBLISH', toWord(channel), toWord(message)]) as Promise<number>;
  }

  subscribe<IsBuffer extends boolean = false>(names: Names, listener: Listener<IsBuffer>, isBuffer?: IsBuffer): Promise<void> {
    return this.#add('channel', names, listener, isBuffer);
  }

  pSubscribe<IsBuffer extends boolean = false>(patterns: Names, listener: Listener<IsBuffer>, isBuffer?: IsBuffer): Promise<void> {
    return this.#add('pattern', patterns, listener, isBuffer);
  }

  sSubscribe<IsBuffer extends boolean = false>(names: Names, listener: Listener<IsBuffer>, isBuffer?: IsBuffer): Promise<void> {
    return this.#add('shard', names, listener, isBuffer);
  }

  /** Without a listener, removes all listeners of these names; without names, all listeners. */
  unsubscribe(names?: Names, listener?: AnyListener, isBuffer?: boolean): Promise<void> {
    return this.#remove('channel', names, listener, isBuffer);
  }

  pUnsubscribe(patterns?: Names, listener?: AnyListener, isBuffer?: boolean): Promise<void> {
    return this.#remove('pattern', patterns, listener, isBuffer);
  }

  sUnsubscribe(names?: Names, listener?: AnyListener, isBuffer?: boolean): Promise<void> {
    return this.#remove('shard', names, listener, isBuffer);
  }

  /** Sends any command that has one reply. */
  sendCommand(words: readonly Argument[]): Promise<Reply> {
    const at = words.findIndex((word) => word === undefined || word === null);
    if (at >= 0)
      return handled(Promise.reject(new TypeError(`argument ${at} of ${String(words[0])} is ${words[at]}; use a string or a Buffer`)));
    return handled(this.command(words.map(toWord)).then(toText));
  }

  ping(): Promise<Reply> {
    return this.sendCommand(['PING']);
  }

  get(key: Argument): Promise<Reply> {
    return this.sendCommand(['GET', key]);
  }

  set(key: Argument, value: Argument, { expiration, condition, NX, XX, GET, ...expiry }: SetOptions = {}): Promise<Reply> {
    const expires = expiration === 'KEEPTTL' ? [expiration] : expiryWords(expiration ?? expiry);
    return this.sendCommand(['SET', key, value, ...expires, ...(condition ? [condition] : []), ...named({ NX, XX, GET })]);
  }

  getEx(key: Argument, expiry: Expiry): Promise<Reply> {
    return this.sendCommand(['GETEX', key, ...expiryWords(expiry)]);
  }

  copy(source: Argument, destination: Argument, { DB, REPLACE }: { DB?: number; REPLACE?: boolean } = {}): Promise<Reply> {
    return this.sendCommand(['COPY', source, destination, ...named({ DB, REPLACE })]);
  }

  objectEncoding(key: Argument): Promise<Reply> {
    return this.sendCommand(['OBJECT', 'ENCODING', key]);
  }

  async scan(cursor: Argument, { MATCH, COUNT, TYPE }: ScanOptions = {}): Promise<{ cursor: string; keys: string[] }> {
    const [next, keys] = (await this.sendCommand(['SCAN', cursor, ...named({ MATCH, COUNT, TYPE })])) as [string, string[]];
    return { cursor: next, keys };
  }

  /** Yields lists of keys, as node-redis does from version 5 on. */
  scanIterator({ cursor = '0', MATCH, COUNT, TYPE }: ScanOptions & { cursor?: Argument } = {}): AsyncGenerator<string[]> {
    return this.scanPages(cursor, named({ MATCH, COUNT, TYPE }));
  }

  eval(script: Argument, { keys = [], arguments: args = [] }: ScriptOptions = {}): Promise<Reply> {
    return this.sendCommand(['EVAL', script, keys.length, ...keys, ...args]);
  }

  evalSha(digest: Argument, { keys = [], arguments: args = [] }: ScriptOptions = {}): Promise<Reply> {
    return this.sendCommand(['EVALSHA', digest, keys.length, ...keys, ...args]);
  }

  scriptLoad(script: Argument): Promise<Reply> {
    return this.sendCommand(['SCRIPT', 'LOAD', script]);
  }

  del(keys: Argument | readonly Argument[]): Promise<Reply> {
    return this.sendCommand(['DEL', ...[keys].flat()]);
  }

  /** Resolves with the id of the entry. */
  xAdd(key: Argument, id: Argument, message: Record<string, Argument>, { TRIM }: { TRIM?: Trim } = {}): Promise<Reply> {
    const trim = TRIM ? [TRIM.strategy ?? 'MAXLEN', TRIM.strategyModifier ?? '=', TRIM.threshold] : [];
    return this.sendCommand(['XADD', key, ...trim, id, ...Object.entries(message).flat()]);
  }

  async xRange(key: Argument, start: Argument, end: Argument, { COUNT }: { COUNT?: number } = {}): Promise<StreamMessage[]> {
    return messagesOf(await this.sendCommand(['XRANGE', key, start, end, ...named({ COUNT })]));
  }

  async xRevRange(key: Argument, end: Argument, start: Argument, { COUNT }: { COUNT?: number } = {}): Promise<StreamMessage[]> {
    return messagesOf(await this.sendCommand(['XREVRANGE', key, end, start, ...named({ COUNT })]));
  }

  xTrim(
    key: Argument,
    strategy: 'MAXLEN' | 'MINID',
    threshold: Argument,
    { strategyModifier = '=', LIMIT }: { strategyModifier?: '=' | '~'; LIMIT?: number } = {},
  ): Promise<Reply> {
    return this.sendCommand(['XTRIM', key, strategy, strategyModifier, threshold, ...named({ LIMIT })]);
  }

  /** BLOCK needs a separate client, because later commands wait for it. */
  async xRead(
    streams: StreamPosition | readonly StreamPosition[],
    { COUNT, BLOCK }: { COUNT?: number; BLOCK?: number } = {},
  ): Promise<StreamMessages[] | null> {
    const all = [streams].flat() as StreamPosition[];
    const positions = [...all.map(({ key }) => key), ...all.map(({ id }) => id)];
    const found = inPairs(await this.sendCommand(['XREAD', ...named({ COUNT, BLOCK }), 'STREAMS', ...positions])) as
      [string, Reply][] | null;
    return found && found.map(([name, entries]) => ({ name, messages: messagesOf(entries) }));
  }

  /** Starts a transaction. */
  multi(): Transaction<Reply> {
    return new Transaction(
      (commands) => this.requests.sendTogether(commands),
      (reply) => reply,
    );
  }

  /** Waits for all replies, then closes. */
  close(): Promise<void> {
    return this.finish();
  }

  async quit(): Promise<'OK'> {
    await this.finish();
    return 'OK';
  }

  /** Closes immediately. */
  override destroy(): void {
    super.destroy();
  }

  async disconnect(): Promise<void> {
    this.destroy();
  }

  /** Creates another client of the same servers. */
  duplicate(): NodeRedisClient {
    return this.adopt(new NodeRedisClient(this.addresses, this.settings));
  }

  protected deliver(kind: Kind, pattern: Buffer | null, channel: Buffer, payload: Buffer): void {
    for (const { listener, isBuffer } of this.#listeners[kind].get(keyOf(pattern ?? channel)) ?? []) {
      if (isBuffer) listener(payload, channel);
      else listener(payload.toString(), channel.toString());
    }
  }

  #add(kind: Kind, names: Names, listener: AnyListener, isBuffer = false): Promise<void> {
    const all = keysOf(names);
    for (const name of all) {
      const subscription = { listener: listener as Subscription['listener'], isBuffer };
      // A copy, because a listener may subscribe during this loop.
      this.#listeners[kind].set(name, [...this.#others(kind, name, subscription), subscription]);
    }
    return this.#settled((settled) => this.subscribeTo(kind, all.map(nameOfKey), settled));
  }

  #remove(kind: Kind, names: Names | undefined, listener?: AnyListener, isBuffer = false): Promise<void> {
    const listeners = this.#listeners[kind];
    const last = new Set<Subscription>();
    const unused = (names === undefined || names === null ? [...listeners.keys()] : keysOf(names)).filter((name) => {
      const others = listener ? this.#others(kind, name, { listener, isBuffer }) : [];
      if (others.length > 0) listeners.set(name, others);
      // Messages still arrive until the server confirms, so the listeners stay until then.
      else listeners.get(name)?.forEach((subscription) => last.add(subscription));
      return others.length === 0;
    });
    return this.#settled((settled) =>
      this.unsubscribeFrom(kind, unused.map(nameOfKey), (error) => {
        for (const name of unused) {
          // New listeners may have been added meanwhile.
          const left = (listeners.get(name) ?? []).filter((subscription) => !last.has(subscription));
          if (left.length > 0) listeners.set(name, left);
          else listeners.delete(name);
        }
        settled(error);
      }),
    );
  }

  #others(kind: Kind, name: string, { listener, isBuffer }: { listener: unknown; isBuffer: boolean }): Subscription[] {
    return (this.#listeners[kind].get(name) ?? []).filter((other) => other.listener !== listener || other.isBuffer !== isBuffer);
  }

  #settled(change: (settled: Settled) => void): Promise<void> {
    return handled(new Promise((resolve, reject) => change((error) => (error ? reject(error) : resolve()))));
  }
}

defineMethods(NodeRedisClient.prototype, NODE_REDIS_METHODS, (client, command, args) => client.sendCommand([command, ...args]));

/** Throws if a name is invalid, for instance because a setting of the application is missing. It would prevent all later subscriptions. */
function keysOf(names: Names): string[] {
  return ([names].flat() as unknown[]).map((name) => {
    if (typeof name !== 'string' && !Buffer.isBuffer(name))
      throw new TypeError(`the name of a channel must be a string or a Buffer, not ${String(name)}`);
    return keyOf(name);
  });
}

function nameOfKey(key: string): Buffer {
  return Buffer.from(key, 'latin1');
}

function expiryWords({ type, value, EX, PX, EXAT, PXAT, KEEPTTL, PERSIST }: Expiry): Argument[] {
  if (!type) return named({ EX, PX, EXAT, PXAT, KEEPTTL, PERSIST });
  return named({ [type]: value ?? true });
}

function messagesOf(entries: Reply): StreamMessage[] {
  return (entries as [string, string[]][]).map(([id, fields]) => ({
    id,
    message: Object.fromEntries(inPairs(fields) as [string, string][]),
  }));
}
