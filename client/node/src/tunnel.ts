// The stream that ioredis uses as its connection. It parses the commands of ioredis, executes them with a client that moves between
// servers, and encodes the replies. ioredis therefore sees one connection that never breaks.

import { Duplex } from 'node:stream';
import type { Address } from './address.js';
import { Client } from './client.js';
import { resultWithin } from './deadline.js';
import { CarillonError } from './error.js';
import type { Settings } from './options.js';
import { Queue } from './queue.js';
import { Parser, type Reply, bytesOf, encodeReply, listOf } from './resp.js';
import type { Kind } from './subscriptions.js';
import { inPairs, keyOf } from './words.js';

const KINDS: Record<string, Kind> = {
  SUBSCRIBE: 'channel',
  UNSUBSCRIBE: 'channel',
  PSUBSCRIBE: 'pattern',
  PUNSUBSCRIBE: 'pattern',
  SSUBSCRIBE: 'shard',
  SUNSUBSCRIBE: 'shard',
};

const MESSAGES = { channel: 'message', pattern: 'pmessage', shard: 'smessage' } as const;

/** The place of a reply in the order of commands; undefined until the reply is known. */
interface Slot {
  bytes: Buffer | undefined;
  confirmsSubscription: boolean;
}

/** ioredis calls these methods of a socket. They have no effect: the client configures its own sockets. */
class Stream extends Duplex {
  setNoDelay(): this {
    return this;
  }

  setKeepAlive(): this {
    return this;
  }

  setTimeout(): this {
    return this;
  }
}

export class Tunnel extends Client {
  readonly stream: Duplex;
  readonly #parser: Parser;
  readonly #slots = new Queue<Slot>();
  /** Number of confirmations in `#slots`. They wait for earlier replies, and messages must not overtake them. */
  #confirmationsWaiting = 0;
  /** The confirmed subscriptions, each with the number of its SUBSCRIBE. With RESP2, ioredis would interpret any other message as a reply. */
  readonly #confirmed = new Map<string, number>();
  #subscribes = 0;
  #output: Buffer[] = [];
  /** The commands since MULTI. They are sent with EXEC, so that a broken connection cannot divide them. */
  #transaction: Buffer[][] | undefined;
  /** ioredis has selected RESP3, in which messages are pushes. */
  #hasPushes = false;

  constructor(addresses: readonly Address[], settings: Settings) {
    super(addresses, settings);
    this.#parser = new Parser(Number.MAX_SAFE_INTEGER, (words) => this.#receive(listOf(words).map(bytesOf)));
    this.stream = new Stream({
      read: () => {},
      write: (bytes: Buffer, _encoding, done) => {
        this.#parser.write(bytes);
        done();
      },
      destroy: (error, done) => {
        this.destroy();
        done(error);
      },
    });
  }

  /** Resolves at the first connection to a server. */
  override ready(): Promise<void> {
    return super.ready();
  }

  /** Ends the stream as ioredis ends a socket: the server still gets the earlier commands, for at most `msMax`. */
  async end(msMax: number): Promise<void> {
    this.stream.end();
    if (!this.requests.isIdle) await resultWithin(msMax, this.hangUp());
    this.stream.destroy();
  }

  protected deliver(kind: Kind, pattern: Buffer | null, channel: Buffer, payload: Buffer): void {
    if (!this.#confirmed.has(kind + keyOf(pattern ?? channel))) return;
    const bytes = this.#push([Buffer.from(MESSAGES[kind]), ...(pattern ? [pattern] : []), channel, payload]);
    if (this.#confirmationsWaiting === 0) this.#write(bytes);
    else this.#slots.push({ bytes, confirmsSubscription: false });
  }

  #receive(words: Buffer[]): void {
    const verb = String(words[0]).toUpperCase();
    const kind = KINDS[verb];
    const answer = this.#slot(kind !== undefined);
    if (this.#transaction || verb === 'MULTI') return this.#collect(verb, words, answer);
    if (verb === 'PUBLISH' || verb === 'SPUBLISH') {
      // Socket.IO's adapters do not handle rejections, which would end the process. An `error` event contains the reason.
      this.requests.send(words).then(answer, () => answer(0));
      return;
    }
    const args = words.slice(1);
    if (kind) {
      if (verb.includes('UN')) this.#unsubscribe(kind, verb.toLowerCase(), args, answer);
      else this.#subscribe(kind, verb.toLowerCase(), args, answer);
    } else if (verb === 'QUIT') {
      void this.finish().then(() => {
        answer('OK');
        process.nextTick(() => this.stream.destroy());
      });
    } else if (verb === 'XREAD' && !this.#hasPushes) {
      // The server's reply is a map, for which RESP2 has a list of pairs.
      this.command(words).then(inPairs).then(answer, answer);
    } else {
      const own = this.#answerMyself(verb, args.map(String));
      if (own === undefined) this.command(words).then(answer, answer);
      else answer(own);
    }
  }

  #collect(verb: string, words: Buffer[], answer: (reply: Reply) => void): void {
    const commands = this.#transaction;
    if (!commands) {
      this.#transaction = [];
      return answer('OK');
    }
    if (verb !== 'EXEC' && verb !== 'DISCARD') {
      commands.push(words);
      return answer('QUEUED');
    }
    this.#transaction = undefined;
    // DISCARD also ends a WATCH.
    if (verb === 'DISCARD') this.requests.send(['UNWATCH']).then(answer, () => answer('OK'));
    else this.requests.sendTogether(commands).then(answer, answer);
  }

  /** Answers commands that concern a single connection. They are not sent, because the client changes its connection. */
  #answerMyself(verb: string, args: string[]): Reply | undefined {
    switch (verb) {
      case 'HELLO':
        this.#hasPushes = args[0] === '3';
        return ['server', 'redis', 'proto', this.#hasPushes ? 3 : 2].map((item) => (typeof item === 'string' ? Buffer.from(item) : item));
      case 'AUTH':
      case 'READONLY':
        return 'OK';
      case 'SELECT':
        return Number(args[0]) === (this.addresses[0]?.database ?? 0)
          ? 'OK'
          : new CarillonError('INVALID', 'ERR the Connector cannot change its database; use another client with the option db');
      case 'CLIENT':
        return /^set(name|info)$/i.test(args[0] ?? '') ? 'OK' : undefined;
      default:
        return undefined;
    }
  }

  #subscribe(kind: Kind, reply: string, names: Buffer[], answer: (...replies: Reply[]) => void): void {
    const number = (this.#subscribes += 1);
    this.subscribeTo(kind, names, (error) => {
      if (error) return answer(error);
      const replies = names.map((name) => {
        const key = kind + keyOf(name);
        this.#confirmed.set(key, Math.max(number, this.#confirmed.get(key) ?? 0));
        return [Buffer.from(reply), name, this.#confirmed.size];
      });
      answer(...replies);
    });
  }

  #unsubscribe(kind: Kind, reply: string, given: Buffer[], answer: (...replies: Reply[]) => void): void {
    const all = () => [...this.#confirmed.keys()].filter((key) => key.startsWith(kind));
    const names = given.length > 0 ? given : all().map((key) => Buffer.from(key.slice(kind.length), 'latin1'));
    const earlier = this.#subscribes;
    this.unsubscribeFrom(kind, names, () => {
      const replies = (names.length > 0 ? names : [null]).map((name) => {
        const key = kind + keyOf(name ?? '');
        // A later SUBSCRIBE can be confirmed first, while this command waits for its other names.
        if ((this.#confirmed.get(key) ?? 0) <= earlier) this.#confirmed.delete(key);
        return [Buffer.from(reply), name, this.#confirmed.size];
      });
      answer(...replies);
    });
  }

  /** Reserves the place of a reply. */
  #slot(isConfirmation: boolean): (...replies: Reply[]) => void {
    const slot: Slot = { bytes: undefined, confirmsSubscription: false };
    this.#slots.push(slot);
    return (...replies) => {
      slot.bytes = Buffer.concat(replies.map((reply) => (isConfirmation && Array.isArray(reply) ? this.#push(reply) : encodeReply(reply))));
      slot.confirmsSubscription = isConfirmation;
      if (isConfirmation) this.#confirmationsWaiting += 1;
      for (let first = this.#slots.peek(); first?.bytes; first = this.#slots.peek()) {
        this.#slots.shift();
        if (first.confirmsSubscription) this.#confirmationsWaiting -= 1;
        this.#write(first.bytes);
      }
    };
  }

  /** Sends replies after the current call, because ioredis does not expect any before its `write` has returned. */
  #write(bytes: Buffer): void {
    if (this.#output.push(bytes) > 1) return;
    process.nextTick(() => {
      const output = this.#output;
      this.#output = [];
      if (!this.stream.destroyed) this.stream.push(output.length === 1 ? output[0] : Buffer.concat(output));
    });
  }

  #push(items: Reply[]): Buffer {
    const bytes = encodeReply(items);
    if (this.#hasPushes) bytes[0] = '>'.charCodeAt(0);
    return bytes;
  }
}
