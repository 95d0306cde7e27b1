// A connection to one server. Replies arrive in the order of the commands, with pushes between them.

import { type Address, type Socket, nameOf } from './address.js';
import { CarillonError, textOf } from './error.js';
import type { Settings } from './options.js';
import { Queue } from './queue.js';
import { type Reply, type Word, Parser, encode, numberOf } from './resp.js';
import { socketTo } from './socket.js';
import { Vitals } from './vitals.js';

/** Called with the reply, or with an error. The code of an error reply is REPLY. */
export type Answered = (reply: Reply) => void;

interface Waiting {
  answered: Answered;
  /** Number of pushes that confirm a SUBSCRIBE: one for each name. */
  confirmations: number;
  /** Number of replies. A transaction has one for each command, and only the last one is used. */
  replies: number;
  /** How long the server waits before it replies, as XREAD with BLOCK demands. Until then it answers nothing else, not even a PING. */
  blockMs: number;
}

/** Interval of PINGs while messages arrive. Their replies show how far the client lags behind. */
const PING_MS = 1_000;
/** A server that sends smaller packets and no complete value counts as silent. */
const PROGRESS_BYTES = 1024;
/** Writes of one event loop iteration are copied together up to this size. */
const JOINED_BYTES_MAX = 64 * 1024;

const CONFIRMATIONS = new Set(['subscribe', 'psubscribe', 'ssubscribe', 'unsubscribe', 'punsubscribe', 'sunsubscribe']);
const NOTICES = new Set(['carillon-alive', 'carillon-away', 'carillon-leaving', 'carillon-reading', 'carillon-script', 'carillon-session']);

export class Connection {
  /** The server's address. */
  readonly server: string;
  /** Called for each push about messages. */
  onPush: (type: string, items: Reply[]) => void = () => {};
  /** Called for each push about commands. */
  onNotice: (type: string, items: Reply[]) => void = () => {};
  /** Called when the server accepts more commands. */
  onDrain: () => void = () => {};
  /** Called when the client lags behind the server by more than `lagMsMax`. */
  onLag: (ms: number) => void = () => {};
  /** Resolves with the reason when the connection has ended and all commands without a reply have failed. */
  readonly ended: Promise<CarillonError>;
  /** Everything that the server sent before this time has arrived. It is the time of the last answered PING. */
  completeUntil = Date.now();
  /** Why the database of the address is not selected. */
  selectError: CarillonError | undefined;
  /** Set if the server is a node that knows sessions. */
  vitals: Vitals | undefined;
  /** A node's reply to CARILLON HOME: its rank, which is 0 for the home, the number of nodes, and its name until the next election. */
  place: { rank: number; nodes: number; name: string } | undefined;
  /** The cluster's period; 0 if it keeps no sessions. */
  period = 0;
  /** The number that such a node gives to the next command. */
  nextNumber = 0;

  readonly #settings: Settings;
  readonly #socket: Socket;
  readonly #parser: Parser;
  readonly #waiting = new Queue<Waiting>();
  readonly #timer: NodeJS.Timeout;
  #output: Buffer[] = [];
  #sentBytes = 0;
  /** The sending side is closed. */
  #isEnding = false;
  /** Why the client moves to another node. */
  #leavesFor: string | undefined;
  #end: CarillonError | undefined;
  #resolveEnded!: (reason: CarillonError) => void;
  /** A complete value or a large packet has arrived since the last check. */
  #hasProgress = false;
  #lastProgress = performance.now();
  /** Something has arrived since the last PING. */
  #hasHeard = false;
  /** Time of the PING that has no reply yet. */
  #pingedAt: number | undefined;

  /** Connects and logs in. The signal aborts the attempt. */
  static async open(address: Address, settings: Settings, signal: AbortSignal, seeksHome: boolean): Promise<Connection> {
    let connection: Connection | undefined;
    const dialing = new AbortController();
    const end = (reason: CarillonError) => (connection ? connection.close(reason) : dialing.abort(reason));
    const abort = () => end(new CarillonError('CLOSED', 'another server was faster'));
    signal.addEventListener('abort', abort);
    const late = `no answer within ${settings.connectMsMax} ms; check the address, and firewalls on the way`;
    const timer = setTimeout(() => end(new CarillonError('UNREACHABLE', late)), settings.connectMsMax);
    try {
      const socket = address.inside?.open() ?? (await socketTo(address, dialing.signal)).setNoDelay(true).setKeepAlive(true, PING_MS);
      connection = new Connection(socket, address, settings);
      await connection.#greet(address, seeksHome);
      return connection;
    } catch (error) {
      connection?.close(new CarillonError('UNREACHABLE', textOf(error)));
      throw new CarillonError('UNREACHABLE', `cannot connect to ${nameOf(address)}: ${textOf(connection ? connection.#end : error)}`);
    } finally {
      clearTimeout(timer);
      signal.removeEventListener('abort', abort);
    }
  }

  private constructor(socket: Socket, address: Address, settings: Settings) {
    this.server = nameOf(address);
    this.#settings = settings;
    this.ended = new Promise((resolve) => (this.#resolveEnded = resolve));
    this.#parser = new Parser(settings.replyBytesMax, (value, isPush) => this.#receive(value, isPush));
    this.#socket = socket;
    this.#socket.on('data', (packet: Buffer) => this.#read(packet));
    this.#socket.on('drain', () => this.onDrain());
    this.#socket.on('error', (error) => this.close(new CarillonError('LOST', textOf(error))));
    this.#socket.on('close', () =>
      this.close(new CarillonError('LOST', this.#leavesFor ?? 'the server closed the connection; its log says why')),
    );
    this.#timer = setInterval(() => this.#check(), Math.min(PING_MS, settings.silenceMsMax / 4)).unref();
  }

  get hasEnded(): boolean {
    return this.#end !== undefined;
  }

  get hasSession(): boolean {
    return this.vitals !== undefined;
  }

  /** Whether further commands should wait: too many have no reply, the server does not read, or the connection ends. */
  get isBusy(): boolean {
    return this.hasEnded || this.#isEnding || this.#waiting.length >= this.#settings.inFlightMax || this.#socket.writableNeedDrain;
  }

  /** Sends a command. `answered` is called exactly once. `confirmations` is the number of names in a SUBSCRIBE or UNSUBSCRIBE. */
  send(words: readonly Word[], answered: Answered, confirmations = 0): void {
    // A node does not count these.
    if (words[0] === 'CARILLON') this.nextNumber -= 1;
    this.write(encode(words), answered, confirmations);
  }

  /** Sends a command whose reply is not needed, because it has none or is the last one. */
  tell(words: readonly Word[]): void {
    this.#append(encode(words));
  }

  /** Sends an encoded command. */
  write(bytes: Buffer, answered: Answered, confirmations = 0, replies = 1, blockMs = 0): void {
    if (this.#end) {
      answered(this.#end);
      return;
    }
    this.#waiting.push({ answered, confirmations, replies, blockMs });
    this.nextNumber += replies;
    this.#append(bytes);
  }

  #append(bytes: Buffer): void {
    if (this.#output.push(bytes) === 1) process.nextTick(() => this.flush());
  }

  /** Closes the sending side. The server replies to the earlier commands, and then closes the other side. */
  async end(): Promise<void> {
    this.#stopSending();
    this.#socket.end?.();
    await this.ended;
  }

  /** The same for a move, but only after the replies that need no wait: some proxies close both directions at once. */
  async leave(reason: string): Promise<void> {
    this.#stopSending();
    this.#leavesFor = reason;
    this.#endIfAnswered();
    await this.ended;
  }

  #stopSending(): void {
    clearInterval(this.#timer);
    this.flush();
    this.#isEnding = true;
  }

  #endIfAnswered(): void {
    if (this.#leavesFor && this.#waiting.peek()?.blockMs !== 0) this.#socket.end?.();
  }

  /** Ends the connection. Only the first reason is used. */
  close(reason: CarillonError): void {
    if (this.#end) return;
    this.#end = reason;
    clearInterval(this.#timer);
    this.vitals?.stop();
    this.#parser.stop();
    this.#socket.destroy();
    const unanswered = new CarillonError(
      'UNANSWERED',
      `${this.server} did not reply before the connection ended (${reason.message}); it may have executed the command`,
    );
    for (const { answered } of this.#waiting.drain()) answered(unanswered);
    this.#resolveEnded(reason);
  }

  async #greet(address: Address, seeksHome: boolean): Promise<void> {
    const hello = ['HELLO', '3'];
    if (address.password !== undefined) hello.push('AUTH', address.username || 'default', address.password);
    if (this.#settings.name !== undefined) hello.push('SETNAME', this.#settings.name);
    const ask = (words: string[]) => new Promise<Reply>((resolve) => this.send(words, resolve));
    // A Redis that is still loading its data answers PING with an error. Older versions do not support SETINFO.
    const [greeting, ping, period] = await Promise.all(
      [hello, ['PING'], ['CARILLON', 'SESSION'], ['CLIENT', 'SETINFO', 'LIB-NAME', 'carillon']].map(ask),
    );
    // A Redis without HELLO repeats its arguments, and so the password.
    if (greeting instanceof Error) throw new Error(greeting.message.replace(/, with args .*/s, ''));
    if (ping instanceof Error && !/^NOPERM/.test(ping.message)) throw ping;
    if (typeof period === 'number') [this.period, this.vitals] = [period, new Vitals()];
    // A node of 0.4.0 replies with an error.
    const place = this.vitals && seeksHome ? await ask(['CARILLON', 'HOME']) : undefined;
    if (this.#end) throw this.#end;
    if (Array.isArray(place)) this.place = { rank: numberOf(place[0]), nodes: numberOf(place[1]), name: String(place[2]) };
    const selected = address.database ? await ask(['SELECT', String(address.database)]) : 'OK';
    if (!(selected instanceof Error)) return;
    if (!/^(ERR|NOPERM) /.test(selected.message)) throw selected;
    this.selectError = new CarillonError('REPLY', `${selected.message} (for SELECT ${address.database}; allow it, or change the address)`);
  }

  /** Writes the commands now, not at the end of the tick. */
  flush(): void {
    const output = this.#output;
    this.#output = [];
    if (this.#end || this.#isEnding || output.length === 0) return;
    const size = output.reduce((sum, bytes) => sum + bytes.length, 0);
    this.#sentBytes += size;
    if (output.length === 1 || size <= JOINED_BYTES_MAX) {
      this.#socket.write(output.length === 1 ? output[0]! : Buffer.concat(output, size));
      return;
    }
    this.#socket.cork();
    for (const bytes of output) this.#socket.write(bytes);
    this.#socket.uncork();
  }

  #read(packet: Buffer): void {
    this.vitals?.heard();
    if (packet.length >= PROGRESS_BYTES) this.#hasProgress = this.#hasHeard = true;
    try {
      this.#parser.write(packet);
      this.#endIfAnswered();
    } catch (error) {
      this.close(error instanceof CarillonError ? error : new CarillonError('PROTOCOL', textOf(error)));
    }
  }

  #receive(value: Reply, isPush: boolean): void {
    const items = value as Reply[];
    const type = isPush ? String(items[0]) : '';
    if (NOTICES.has(type)) return this.#takeNotice(type, items);
    this.#hasProgress = this.#hasHeard = true;
    if (!isPush) {
      const waiting = this.#waiting.peek();
      if (!waiting) throw new CarillonError('PROTOCOL', 'the server sent a reply without a command');
      waiting.replies -= 1;
      if (waiting.replies > 0) return;
      this.#waiting.shift();
      waiting.answered(value);
      return;
    }
    if (!CONFIRMATIONS.has(type)) return this.onPush(type, items);
    const waiting = this.#waiting.peek();
    if (!waiting || waiting.confirmations === 0)
      throw new CarillonError('PROTOCOL', `the server ended a subscription (${type} ${String(items[1])})`);
    waiting.confirmations -= 1;
    if (waiting.confirmations > 0) return;
    this.#waiting.shift();
    waiting.answered('OK');
  }

  #takeNotice(type: string, items: Reply[]): void {
    if (type === 'carillon-leaving') return this.vitals?.leaves();
    if (type === 'carillon-away') return this.vitals?.remindsOfHome();
    if (type !== 'carillon-session') return this.onNotice(type, items);
    if (!this.vitals) return;
    this.period = numberOf(items[1]);
    this.vitals.reported(items.length > 2 ? numberOf(items[2]) : undefined, this.#sentBytes);
  }

  /** Whether the last PING shows that messages wait at the server. They are safer there than in its history. */
  get hasBacklog(): boolean {
    return this.#pingedAt !== undefined && performance.now() - this.#pingedAt > PING_MS / 2;
  }

  /** Whether a PING or a node's report is outstanding. Also valid after the end. */
  get mayBeDead(): boolean {
    return this.#pingedAt !== undefined || this.vitals?.isSilent === true;
  }

  /** Sends a PING to detect a dead server and to measure the lag. */
  #check(): void {
    const { silenceMsMax, lagMsMax } = this.#settings;
    if (this.#pingedAt === undefined) {
      if (this.#hasHeard || this.#silentMs() >= silenceMsMax / 2) this.#ping();
      return;
    }
    // If the command blocks without a limit, only TCP's keepalive detects a dead Redis.
    const blockMs = () => this.#waiting.peek()?.blockMs ?? 0;
    const isSilent = () => this.#silentMs() >= silenceMsMax + blockMs();
    const lagMs = () => (this.#pingedAt === undefined ? 0 : performance.now() - this.#pingedAt - blockMs());
    if (!isSilent() && lagMs() < lagMsMax) return;
    // Reads waiting packets first: this process may have been busy itself.
    setImmediate(() => {
      if (isSilent()) this.close(new CarillonError('LOST', `the server was silent for ${silenceMsMax} ms`));
      else if (lagMs() >= lagMsMax) this.onLag(lagMs());
    });
  }

  #silentMs(): number {
    if (this.#hasProgress) this.#lastProgress = performance.now();
    this.#hasProgress = false;
    return performance.now() - this.#lastProgress;
  }

  #ping(): void {
    const askedAt = Date.now();
    this.#pingedAt = performance.now();
    this.send(['PING'], (reply) => {
      if (reply instanceof CarillonError && reply.code !== 'REPLY') return;
      this.completeUntil = askedAt;
      this.#pingedAt = undefined;
      this.#hasHeard = false;
      // The PING may have taken the place of a command.
      this.onDrain();
    });
  }
}
