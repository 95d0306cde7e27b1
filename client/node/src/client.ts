// Keeps a connection to one of several servers until the client is closed. Its subclasses have the methods and events of ioredis and
// node-redis.

import { EventEmitter } from 'node:events';
import { setTimeout as pause } from 'node:timers/promises';
import type { Address } from './address.js';
import type { Connection } from './connection.js';
import { Dialer, backoffMs } from './dialer.js';
import { CarillonError, type ErrorCode, handled, textOf } from './error.js';
import { Home } from './home.js';
import type { Settings } from './options.js';
import type { Position } from './position.js';
import { Requests } from './requests.js';
import type { Reply, Word } from './resp.js';
import { type Gap, type Kind, type Settled, type Subscriber, Subscriptions, describeGap } from './subscriptions.js';
import { successorOf } from './successor.js';
import { NONE_UNRECOVERED, type Unrecovered, type UnrecoveredCounts, counterOf } from './unrecovered.js';
import { type Argument, commandOf, toText, toWord } from './words.js';

export type Status = 'connecting' | 'ready' | 'reconnecting' | 'end';

/** Counters since the client was created. */
export interface Stats extends UnrecoveredCounts {
  /** Connections that were lost. */
  lost: number;
  /** Reconnects after which all missed messages arrived. */
  resumed: number;
  /** Gaps: periods from which messages may be missing. */
  gaps: number;
  /** Duplicate messages that were dropped. */
  duplicates: number;
  /** Publishes and other changes that were sent again because the reply was missing. */
  repeated: number;
  /** Commands without a reply that were not sent again. */
  unanswered: number;
  /** Commands that were never sent, because no server was available in time. */
  expired: number;
  /** Commands that were rejected because the queue was full. */
  queueFull: number;
  /** Users of `carillon/adapter` who have got their session back. */
  recovered: number;
  /** Events that the adapter has dropped before `maxDisconnectionDuration`, because of `archiveBytesMax`. */
  evicted: number;
}

/** Errors of the same kind are combined into one report per interval. */
const REPORT_MS = 1_000;
/** A closing client waits this long for a server: enough for a failover, and well within the grace period of a pod. */
const CLOSE_OFFLINE_MS_MAX = 4_000;

export abstract class Client extends EventEmitter {
  status: Status = 'connecting';
  readonly stats: Stats = {
    lost: 0,
    resumed: 0,
    gaps: 0,
    duplicates: 0,
    repeated: 0,
    unanswered: 0,
    expired: 0,
    queueFull: 0,
    recovered: 0,
    evicted: 0,
    ...NONE_UNRECOVERED,
  };

  /** @internal Passes a gap on to the object that has created this client. Returns whether that has a listener. */
  passGap: (gap: Gap) => boolean = () => false;
  /** @internal Whether only the adapter depends on the messages, so that it can handle a gap by itself. */
  isGapCovered: () => boolean = () => false;

  protected readonly addresses: readonly Address[];
  protected readonly settings: Settings;
  protected readonly requests: Requests;
  protected readonly subscriptions: Subscriptions;
  readonly #closing = new AbortController();
  #connection: Connection | undefined;
  /** Failed commands since the last report: their number, and the message of the first one. */
  readonly #failed = new Map<ErrorCode, { count: number; message: string }>();
  #reportedAt = -REPORT_MS;

  constructor(addresses: readonly Address[], settings: Settings) {
    super();
    // Socket.IO's adapters add listeners for each namespace, without a limit.
    this.setMaxListeners(0);
    this.addresses = addresses;
    this.settings = settings;
    this.requests = new Requests(settings, {
      repeats: () => (this.stats.repeated += 1),
      failed: (error) => this.noteFailure(error),
      mustWait: () => this.subscriptions.isDue,
    });
    this.subscriptions = new Subscriptions(this.#subscriber());
    void this.#run();
  }

  /** Called for each message and matching subscription. */
  protected abstract deliver(...message: Parameters<Subscriber['message']>): void;

  /** The server that the client is connected to. */
  get server(): string | undefined {
    return this.#connection?.server;
  }

  /** @internal For the adapter, as are the events `copy`, `missed` and `view`. */
  get position(): Position {
    return this.subscriptions.position;
  }

  /** @internal Sends a command for this package. */
  ask(words: readonly Word[]): Promise<Reply> {
    return this.requests.send(words);
  }

  /**
   * Sends a command of the application. Socket.IO asks for the number of servers with PUBSUB, and does not handle a rejection, which would end
   * the process. So PUBSUB waits until a server answers, or for ever if the client is closed.
   */
  protected async command(words: readonly Word[]): Promise<Reply> {
    if (commandOf(words) !== 'PUBSUB') return this.requests.send(words);
    for (;;) {
      try {
        return await this.requests.send(words);
      } catch (error) {
        const { code } = error as CarillonError;
        if (code === 'REPLY') throw error;
        if (code === 'CLOSED') return new Promise<Reply>(() => {});
        await pause(REPORT_MS, undefined, { ref: false });
      }
    }
  }

  /** The keys of each reply to SCAN, from a cursor to the end. */
  protected async *scanPages(cursor: Argument, options: readonly Argument[]): AsyncGenerator<string[]> {
    do {
      const [next, keys] = toText(await this.command(['SCAN', cursor, ...options].map(toWord))) as [string, string[]];
      cursor = next;
      yield keys;
    } while (cursor !== '0');
  }

  /** @internal Subscribes after all earlier commands. `settled` is called once: when a server has confirmed all names or rejected one. */
  subscribeTo(kind: Kind, names: readonly Word[], settled: Settled): void {
    this.requests.inOrder(() => this.subscriptions.add(kind, names, settled));
  }

  /** Unsubscribes after all earlier commands; without names, from all of this kind. */
  protected unsubscribeFrom(kind: Kind, names: readonly Word[] | undefined, settled: Settled): void {
    this.requests.inOrder(() => this.subscriptions.remove(kind, names ?? this.subscriptions.names(kind), settled));
  }

  /** Resolves when the client is connected. Rejects if it was closed; an unhandled rejection does not end the process. */
  protected ready(): Promise<void> {
    return handled(this.#becomesReady());
  }

  async #becomesReady(): Promise<void> {
    if (this.status === 'ready') return;
    await new Promise<void>((resolve, reject) => {
      const settle = (settled: () => void) => () => {
        this.off('ready', onReady).off('end', onEnd);
        settled();
      };
      const onReady = settle(resolve);
      const onEnd = settle(() => reject(new CarillonError('CLOSED', 'the client was closed')));
      if (this.status === 'end') onEnd();
      else this.on('ready', onReady).on('end', onEnd);
    });
  }

  /** Waits for all replies, then closes. */
  protected async finish(): Promise<void> {
    this.requests.finish();
    for (let connectedAt = performance.now(); !this.requests.isIdle && this.status !== 'end'; await pause(5)) {
      if (this.status === 'ready') connectedAt = performance.now();
      if (performance.now() - connectedAt < CLOSE_OFFLINE_MS_MAX) continue;
      this.report(
        new CarillonError('CLOSED', `the client closes without its last commands: no server was reachable for ${CLOSE_OFFLINE_MS_MAX} ms`),
      );
      break;
    }
    this.destroy();
  }

  /** Sends all commands, then waits until the server closes the connection. Unlike `finish`, this interrupts a blocking command. */
  protected async hangUp(): Promise<void> {
    while (this.requests.hasUnsent && this.status !== 'end') await pause(5);
    await this.#connection?.end();
  }

  /** Closes immediately. Commands without a reply fail. */
  protected destroy(): void {
    if (this.#closing.signal.aborted) return;
    this.#closing.abort();
    const reason = new CarillonError('CLOSED', 'the client was closed');
    if (this.subscriptions.size > 0 && this.#connection?.hasSession) {
      // Otherwise counts would wait for this subscriber to arrive at another node.
      this.#connection.tell(['QUIT']);
      this.#connection.flush();
    }
    this.subscriptions.close();
    this.requests.close();
    this.#connection?.close(reason);
  }

  async #run(): Promise<void> {
    const dialer = new Dialer(this.addresses, this.settings);
    const home = new Home(dialer);
    const { signal } = this.#closing;
    let failures = 0;
    /** After a gap or a short connection, the home may be the very node that cannot serve this client. */
    let isWary = false;
    let next: Connection | undefined;
    while (!signal.aborted) {
      const delay = next ? 0 : backoffMs(failures, this.settings);
      if (this.status === 'reconnecting') this.#notify('reconnecting', Math.round(delay));
      if (!next) await pause(delay, undefined, { signal }).catch(() => {});
      if (signal.aborted) break;
      try {
        const connection = next ?? (await (isWary ? dialer : home).connect(signal));
        const since = performance.now();
        const isFree = () => this.requests.canMove && !(this.subscriptions.size > 0 && connection.hasBacklog);
        const successor = successorOf(connection, { dialer, home, settings: this.settings, isFree });
        const reason = await this.#serve(connection, dialer);
        next = await successor;
        // A connection that ends soon counts as a failure, so that the next attempt waits.
        const hasLasted = performance.now() - since >= this.settings.backoffMsMax;
        if (hasLasted || reason.code === 'LAG') failures = 0;
        // After a gap, the client looks for a server that has the missed messages, before they expire there.
        else failures = reason.code === 'GAP' ? Math.min(failures, 1) : failures + 1;
        isWary = failures > 0 || reason.code === 'GAP';
      } catch (error) {
        if (signal.aborted) break;
        failures += 1;
        isWary = false;
        this.report(error instanceof CarillonError ? error : new CarillonError('UNREACHABLE', textOf(error)));
      }
      this.status = 'reconnecting';
    }
    next?.close(new CarillonError('CLOSED', 'the client was closed'));
    this.status = 'end';
    this.#notify('end');
  }

  /** Uses a connection until it ends. */
  async #serve(connection: Connection, dialer: Dialer): Promise<CarillonError> {
    connection.onDrain = () => this.requests.pump();
    connection.onLag = (ms) => {
      if (this.subscriptions.size > 0)
        connection.close(new CarillonError('LAG', `the client is ${Math.round(ms)} ms behind with messages (lagMsMax)`));
    };
    this.#connection = dialer.previous = connection;
    this.status = 'ready';
    this.#notify('connect');
    try {
      this.requests.introduce(connection);
      this.subscriptions.attach(connection);
      this.requests.attach(connection);
      this.#notify('ready');
    } catch (error) {
      // Otherwise each attempt would leave a connection open.
      const reason = new CarillonError('LOST', `the client cannot use the connection: ${textOf(error)}`);
      connection.close(reason);
      this.report(reason);
    }
    const reason = await connection.ended;
    this.#connection = undefined;
    this.status = 'reconnecting';
    this.stats.lost += 1;
    if (reason.code !== 'LAG') dialer.failed(connection.server);
    this.subscriptions.detach(connection, dialer.servers, reason);
    this.requests.detach(reason);
    this.#notify('close', reason);
    return reason;
  }

  #subscriber(): Subscriber {
    return {
      message: (kind, pattern, channel, payload) => {
        try {
          this.deliver(kind, pattern, channel, payload);
        } catch (error) {
          rethrow(error);
        }
      },
      duplicate: () => (this.stats.duplicates += 1),
      copy: (...message) => this.#notify('copy', ...message),
      viewChanged: () => this.#notify('view'),
      gap: (gap: Gap) => this.reportGap(gap),
      resumed: () => {
        this.stats.resumed += 1;
        this.#notify('resumed');
      },
      refused: (error) => this.report(error),
      sent: () => this.requests.pump(),
    };
  }

  /** @internal Failures of one kind are reported together. */
  noteFailure({ code, message }: CarillonError): void {
    if (code === 'UNANSWERED') this.stats.unanswered += 1;
    else if (code === 'EXPIRED') this.stats.expired += 1;
    else if (code === 'QUEUE_FULL') this.stats.queueFull += 1;
    if (this.#failed.size === 0) {
      setTimeout(() => this.#reportFailures(), Math.max(0, this.#reportedAt + REPORT_MS - performance.now())).unref();
    }
    const failed = this.#failed.get(code);
    if (failed) failed.count += 1;
    else this.#failed.set(code, { count: 1, message });
  }

  #reportFailures(): void {
    this.#reportedAt = performance.now();
    const failed = [...this.#failed];
    this.#failed.clear();
    for (const [code, { count, message }] of failed) {
      this.report(
        new CarillonError(code, `${count} ${count === 1 ? 'command' : 'commands'} ${WHAT_HAPPENED[code] ?? `failed: ${message}`}`),
      );
    }
  }

  /** @internal Emits an error. Without a listener, Node.js would end the process, so the error is printed instead. */
  report(error: CarillonError): void {
    if (this.listenerCount('error') > 0) this.#notify('error', error);
    else console.error(`[carillon] ${error.message}`);
  }

  /** @internal A gap that nobody handles is an uncaught exception, as is an `error` without a listener in Node.js. */
  reportGap(gap: Gap): void {
    this.stats.gaps += 1;
    this.#notify('missed');
    if (!this.#emitGap(gap) && !this.isGapCovered()) rethrow(unhandled(gap));
  }

  /** Returns whether a listener has got it. */
  #emitGap(gap: Gap): boolean {
    const isHeard = this.listenerCount('gap') > 0;
    this.#notify('gap', gap);
    try {
      return this.passGap(gap) || isHeard;
    } catch (error) {
      rethrow(error);
      return true;
    }
  }

  /** Packages such as the Streams adapter duplicate a client, and the application cannot listen to the duplicate. */
  protected adopt<Duplicate extends Client>(duplicate: Duplicate): Duplicate {
    duplicate.passGap = (gap) => duplicate.listenerCount('gap') > 0 || this.#emitGap(gap);
    return duplicate;
  }

  /** @internal */
  reportUnrecovered(failure: Unrecovered): void {
    this.stats[counterOf(failure.reason)] += 1;
    this.#notify('unrecovered', failure);
  }

  #notify(event: string, ...args: unknown[]): void {
    try {
      this.emit(event, ...args);
    } catch (error) {
      rethrow(error);
    }
  }
}

const WHAT_HAPPENED: Partial<Record<ErrorCode, string>> = {
  UNANSWERED: 'had no reply when the connection broke. The server may have executed them; they are not sent again (option unanswered)',
  EXPIRED: 'waited too long for a server and were not sent (option queueMsMax)',
  QUEUE_FULL: 'were rejected because the queue is full (option queueBytesMax)',
};

function unhandled(gap: Gap): CarillonError {
  return new CarillonError(
    'GAP',
    `${describeGap(gap)}, and the event gap has no listener; ` +
      'add one that reloads your state, with Socket.IO for example carillon.on("gap", () => reconnectUsers(io))',
  );
}

/** Turns an exception of the application's listener into an uncaught exception. It must not interrupt the client. */
function rethrow(error: unknown): void {
  process.nextTick(() => {
    throw error;
  });
}
