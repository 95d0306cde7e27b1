// The queue of publishes and other commands with one reply. It keeps their order and has a limit.

import type { Connection } from './connection.js';
import { CarillonError, type ErrorCode, handled } from './error.js';
import type { Settings } from './options.js';
import { Queue } from './queue.js';
import { type Effect, effectOf } from './repeats.js';
import { type Reply, type Word, encode } from './resp.js';
import { type Numbered, Session, UNKNOWN_OUTCOME } from './session.js';
import { type StreamEvent, StreamEvents } from './stream-events.js';
import { StreamRead } from './stream-read.js';
import { commandOf } from './words.js';

const PUBLISHES = new Set(['PUBLISH', 'SPUBLISH']);
/** Commands that carry an event. Socket.IO's adapters ignore their replies, so the client reports a refusal. */
const EVENTS = new Set([...PUBLISHES, 'XADD']);
/** These work without the database of the address: a user of pub/sub may have no permission for SELECT. */
const WITHOUT_DATABASE = new Set([...PUBLISHES, 'PUBSUB', 'PING', 'INFO']);
/** Commands that change the state of the connection, or do not have exactly one reply. */
const UNSUITABLE = new Set([
  'SUBSCRIBE',
  'PSUBSCRIBE',
  'SSUBSCRIBE',
  'UNSUBSCRIBE',
  'PUNSUBSCRIBE',
  'SUNSUBSCRIBE',
  'CARILLON',
  'HELLO',
  'MONITOR',
  'QUIT',
  'RESET',
  'SYNC',
  'PSYNC',
]);
/** Memory of a waiting command besides its bytes. */
const REQUEST_BYTES = 256;
/** If this many short connections to nodes end at the same command, it is the cause. The client then continues without it. */
const REJECTIONS_MAX = 3;
const SHORT_MS = 1_000;

interface Request extends Numbered {
  bytes: Buffer;
  command: string;
  effect: Effect;
  read: StreamRead | undefined;
  event: StreamEvent | undefined;
  /** The request is a transaction after WATCH, which is valid only on the same connection. */
  isWatched: boolean;
  wasSent: boolean;
  /** The connections that it may have ended. */
  rejections: number;
  hasEvent: boolean;
  /** How long the server may wait before it replies. */
  blockMs: number;
  /** The command fails if it was not sent before this time. */
  deadline: number;
  resolve: (reply: Reply) => void;
  reject: (error: CarillonError) => void;
}

/** Changes subscriptions, in the order of the commands. */
type Change = () => void;

/** The client that uses the queue. */
interface Owner {
  /** Called when a command that changes something is sent again. */
  repeats(): void;
  /** Called when a command fails without a reply, and when the server refuses an event. */
  failed(error: CarillonError): void;
  /** Whether an earlier change of subscriptions must be sent first. */
  mustWait(): boolean;
}

export class Requests {
  readonly #settings: Settings;
  readonly #owner: Owner;
  readonly #unsent = new Queue<Request | Change>();
  /** Commands without a reply from the last server. They are sent again. */
  #again: Request[] = [];
  /** Size of all commands without a reply. */
  #bytes = 0;
  #connection: Connection | undefined;
  #attachedAt = 0;
  #timer: NodeJS.Timeout | undefined;
  readonly #session = new Session();
  readonly #events = new StreamEvents();
  /** Events without a reply from the last server. Without a session, nothing is sent until the client has looked for them in their streams. */
  #doubtful: Request[] = [];
  /** Each XREAD at `$` without a reply, the oldest first. */
  readonly #reads = new Queue<StreamRead>();
  /** The last XREAD, if it waited at `$` and found nothing. */
  #emptyRead: StreamRead | undefined;
  /** The connection that watches keys for the next transaction. */
  #watching: Connection | undefined;
  /** MULTI was sent as a single command. The next node would run the following ones outside of the transaction. */
  #isAfterMulti = false;
  #isClosed = false;
  /** The client closes after the commands that it has. */
  #isFinishing = false;
  #isPumping = false;

  constructor(settings: Settings, owner: Owner) {
    this.#settings = settings;
    this.#owner = owner;
  }

  /** Whether all commands have a reply. */
  get isIdle(): boolean {
    return this.#bytes === 0;
  }

  get hasUnsent(): boolean {
    return this.#unsent.length > 0;
  }

  /** Sends a command as soon as a server accepts it. An unhandled rejection does not end the process. */
  send(words: readonly Word[]): Promise<Reply> {
    return this.#send(commandOf(words), encode(words), 1, [words]);
  }

  /** Sends commands as a transaction. If the connection breaks, it is sent again completely or not at all. */
  sendTogether(commands: readonly (readonly Word[])[]): Promise<Reply> {
    const all = [['MULTI'], ...commands, ['EXEC']];
    return this.#send('EXEC', Buffer.concat(all.map(encode)), all.length, commands);
  }

  /** Accepts no more commands. */
  finish(): void {
    this.#isFinishing = true;
  }

  #send(command: string, bytes: Buffer, replies: number, commands: readonly (readonly Word[])[]): Promise<Reply> {
    const names = commands.map(commandOf);
    const publishes = names.filter((name) => PUBLISHES.has(name)).length;
    const hasEvent = names.some((name) => EVENTS.has(name));
    // In a transaction, no command blocks.
    const blockMs = command === 'XREAD' || command === 'XREADGROUP' ? blockMsOf(commands[0]!) : 0;
    const unsuitable = names.find((name) => UNSUITABLE.has(name));
    const promise = new Promise<Reply>((resolve, reject) => {
      const request: Request = {
        bytes,
        replies,
        command,
        effect: effectOf(commands),
        read: command === 'XREAD' && blockMs > 0 ? StreamRead.of(commands[0]!) : undefined,
        event: command === 'XADD' ? this.#events.eventOf(commands[0]!) : undefined,
        isWatched: false,
        wasSent: false,
        rejections: 0,
        publishes,
        hasEvent,
        blockMs,
        number: 0,
        publication: undefined,
        period: 0,
        deadline: performance.now() + this.#settings.queueMsMax,
        resolve,
        reject,
      };
      if (this.#isClosed || this.#isFinishing) {
        reject(new CarillonError('CLOSED', 'the client was closed'));
      } else if (unsuitable) {
        reject(
          new CarillonError('INVALID', `${unsuitable} cannot be sent as a plain command; the client has methods to subscribe and to close`),
        );
      } else if (this.#bytes + costOf(request) > this.#settings.queueBytesMax && this.#bytes > 0) {
        this.#fail(request, 'QUEUE_FULL', `the queue has reached its limit of ${this.#settings.queueBytesMax} bytes (queueBytesMax)`);
      } else {
        this.#bytes += costOf(request);
        if (publishes < commands.length) for (const words of commands) this.#session.scripts.noteCommand(words);
        this.#unsent.push(request);
        this.pump();
      }
    });
    return handled(promise);
  }

  /** Runs a change after all earlier commands were sent. */
  inOrder(change: Change): void {
    if (this.#unsent.length === 0) change();
    else this.#unsent.push(change);
  }

  /** Begins the client's session on a connection, before any other command. */
  introduce(connection: Connection): void {
    const first = this.#unsent.peek();
    this.#session.begin(connection, typeof first === 'object' ? first : undefined, this.#settings.unanswered !== 'fail');
    connection.onNotice = (type, items) => {
      if (type === 'carillon-reading') this.#reads.peek()?.waitsAt(items.slice(1).map(String), connection);
      else this.#session.notice(type, items);
    };
  }

  /** Sends on this connection from now on. */
  attach(connection: Connection): void {
    this.#connection = connection;
    this.#attachedAt = performance.now();
    this.#session.keepOrder(connection);
    this.#doubtful = this.#doubtful.filter((request) => !runsOnce(request, connection));
    if (this.#doubtful.length === 0) return this.pump();
    void this.#events
      .find(
        this.#doubtful.map(({ event }) => event!),
        connection,
      )
      .then(() => {
        if (connection.hasEnded) return;
        this.#doubtful = [];
        this.pump();
      });
  }

  /** Whether all commands survive a move. A move ends a WATCH, and the commands behind a blocked XREAD get no reply. */
  get canMove(): boolean {
    return !this.#watching && !this.#isAfterMulti && (this.#settings.unanswered !== 'fail' || this.#reads.length === 0);
  }

  /** The connection is gone, and has failed all that it had not answered. */
  detach(reason: CarillonError): void {
    this.#connection = undefined;
    const isShort = performance.now() - this.#attachedAt < SHORT_MS;
    if (reason.code === 'PROTOCOL' || (reason.code === 'LOST' && isShort)) this.#suspectFirst(reason);
    const waiting = [...this.#again, ...this.#unsent.drain()];
    this.#again = [];
    this.#reads.drain();
    for (const entry of waiting) this.#unsent.push(entry);
    this.pump();
  }

  /** The oldest command without a reply may have ended the connection: each node would give it the same reply, or none. */
  #suspectFirst(reason: CarillonError): void {
    const [first] = this.#again;
    if (!first?.period || ++first.rejections < REJECTIONS_MAX) return;
    this.#again.shift();
    this.#drop(first, 'UNANSWERED', `${REJECTIONS_MAX} connections ended at this command (${reason.message}); it may have run`);
  }

  /** Fails all that is not sent, and everything from now on. */
  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#timer);
    for (const entry of [...this.#again.splice(0), ...this.#unsent.drain()]) {
      if (typeof entry === 'function') {
        entry();
        continue;
      }
      this.#bytes -= costOf(entry);
      if (mayHaveRun(entry)) entry.reject(new CarillonError('UNANSWERED', 'the client was closed; a server may have executed the command'));
      else entry.reject(new CarillonError('CLOSED', 'the client was closed before the command was sent'));
    }
  }

  /** Sends as much as the server accepts. A change can call this again; that must not recurse. */
  pump(): void {
    if (this.#isPumping) return;
    this.#isPumping = true;
    this.#sendNext();
    this.#isPumping = false;
  }

  #sendNext(): void {
    for (let next = this.#unsent.peek(); next; next = this.#unsent.peek()) {
      if (typeof next === 'function') {
        this.#unsent.shift();
        next();
        continue;
      }
      if (!this.#connection || this.#connection.isBusy || this.#doubtful.length > 0 || this.#owner.mustWait()) {
        this.#timer ??= setTimeout(() => this.#expire(), Math.max(0, next.deadline - performance.now())).unref();
        return;
      }
      this.#unsent.shift();
      this.#write(next, this.#connection);
    }
  }

  #write(request: Request, connection: Connection): void {
    const { read, event } = request;
    if (event?.id) return this.#resolve(request, event.id);
    if (connection.selectError && needsDatabase(request)) return this.#reject(request, connection.selectError);
    if (!this.#keepsWatch(request, connection)) {
      // The keys may have changed unnoticed. Redis aborts a transaction with this reply.
      connection.send(['UNWATCH'], () => this.pump());
      return this.#resolve(request, null);
    }
    if (!request.wasSent) {
      this.#session.number(request, this.#isInOpenTransaction(request) ? 0 : connection.period);
    } else if (runsOnce(request, connection)) {
      if (request.isWatched) this.#session.loseWatch(connection);
    } else if (this.#mayRunTwice(request)) {
      this.#session.number(request, 0);
    } else {
      return this.#drop(request, 'UNANSWERED', `a node may have executed the command, and ${connection.server} cannot tell`);
    }
    if (request.wasSent && request.effect !== 'read') this.#owner.repeats();
    request.wasSent = true;
    if (this.#emptyRead) read?.continueAfter(this.#emptyRead);
    if (read) this.#reads.push(read);
    const bytes = read ? encode(read.prepare(connection)) : request.bytes;
    this.#session.announce(connection, request, !WITHOUT_DATABASE.has(request.command));
    connection.write(bytes, (reply) => this.#answered(request, reply), 0, request.replies, request.blockMs);
  }

  /** Follows a transaction that the application sends as single commands. */
  #isInOpenTransaction({ command }: Request): boolean {
    const isOpen = this.#isAfterMulti || command === 'MULTI';
    this.#isAfterMulti = isOpen && command !== 'EXEC' && command !== 'DISCARD';
    return isOpen;
  }

  /** Follows WATCH. Returns false for a transaction whose keys were watched by another connection. */
  #keepsWatch(request: Request, connection: Connection): boolean {
    const [{ command }, watching] = [request, this.#watching];
    if (request.wasSent) return true;
    if (command === 'WATCH') this.#watching ??= connection;
    else if (command === 'EXEC' || command === 'UNWATCH' || command === 'DISCARD') this.#watching = undefined;
    request.isWatched = request.replies > 1 && watching !== undefined;
    return !request.isWatched || watching === connection;
  }

  #answered(request: Request, reply: Reply): void {
    if (reply instanceof CarillonError && reply.code !== 'REPLY') return this.#interrupted(request, reply);
    this.#session.answered(request);
    if (request.read) this.#reads.shift();
    if (!(reply instanceof CarillonError)) {
      if (request.event && Buffer.isBuffer(reply)) this.#events.stored(request.event, reply);
      if (request.command === 'XREAD') this.#emptyRead = reply === null ? request.read : undefined;
      this.#resolve(request, reply);
    } else if (reply.message === UNKNOWN_OUTCOME) {
      this.#drop(request, 'UNANSWERED', reply.message);
    } else {
      this.#reject(request, reply);
    }
    if (this.#unsent.length > 0) this.pump();
  }

  /** The connection has ended before the reply. */
  #interrupted(request: Request, reason: CarillonError): void {
    const isRecorded = request.period > 0 && this.#settings.unanswered !== 'fail';
    if (this.#isClosed || !(isRecorded || this.#mayRunTwice(request))) return this.#drop(request, 'UNANSWERED', reason.message);
    if (request.event) this.#doubtful.push(request);
    this.#again.push(request);
  }

  #mayRunTwice({ effect, read, event, isWatched }: Request): boolean {
    const { unanswered } = this.#settings;
    if (isWatched) return false;
    if (unanswered === 'repeat-all') return true;
    if (effect === 'read') return read?.isRepeatable ?? true;
    return unanswered === 'repeat' && (effect === 'repeatable' || event !== undefined);
  }

  #resolve(request: Request, reply: Reply): void {
    this.#bytes -= costOf(request);
    request.resolve(reply);
  }

  #reject(request: Request, error: CarillonError): void {
    this.#bytes -= costOf(request);
    request.reject(error);
    if (request.hasEvent) this.#owner.failed(error);
  }

  /** Fails a command that was in the queue. */
  #drop(request: Request, code: ErrorCode, message: string): void {
    this.#bytes -= costOf(request);
    this.#fail(request, code, message);
  }

  #expire(): void {
    this.#timer = undefined;
    for (
      let next = this.#unsent.peek();
      next && typeof next !== 'function' && next.deadline <= performance.now();
      next = this.#unsent.peek()
    ) {
      this.#unsent.shift();
      const late = `no server was available within ${this.#settings.queueMsMax} ms (queueMsMax)`;
      if (mayHaveRun(next)) this.#drop(next, 'UNANSWERED', `a server may have executed the command; after it, ${late}`);
      else this.#drop(next, 'EXPIRED', late);
    }
    this.pump();
  }

  #fail(request: Request, code: ErrorCode, message: string): void {
    const error = new CarillonError(code, message);
    request.reject(error);
    this.#owner.failed(error);
  }
}

/** Whether this server knows if the command has run. */
function runsOnce(request: Request, connection: Connection): boolean {
  return request.period > 0 && connection.period > 0;
}

/** Whether the application must not simply send it again. */
function mayHaveRun({ wasSent, effect }: Request): boolean {
  return wasSent && effect === 'once';
}

/** The value of BLOCK in XREAD and XREADGROUP. Redis waits without a limit if it is 0. */
function blockMsOf(words: readonly Word[]): number {
  // After STREAMS, it would be the name of a stream.
  const at = words.findIndex((word) => /^(BLOCK|STREAMS)$/i.test(String(word)));
  return /^BLOCK$/i.test(String(words[at])) ? Number(words[at + 1]) || Infinity : 0;
}

function needsDatabase({ command, publishes, replies }: Request): boolean {
  // MULTI and EXEC have a reply each.
  return replies > 1 ? publishes < replies - 2 : !WITHOUT_DATABASE.has(command);
}

function costOf(request: Request): number {
  return request.bytes.length + REQUEST_BYTES;
}
