// The subscriptions of a client, which survive its connections.
//
// With Carillon, subscriptions resume after the last received message, at any node (docs/RESUME.md). A plain Redis stores no messages, so
// the client reports a gap. Changes are sent without waiting for earlier replies, the oldest first. A command runs alone only if its result
// decides what to send next.

import type { Connection } from './connection.js';
import { CarillonError } from './error.js';
import { Position, originOf } from './position.js';
import { Publications } from './publications.js';
import { type Reply, type Word, bytesOf, listOf, numberOf } from './resp.js';
import { keyOf } from './words.js';

export type Kind = 'channel' | 'pattern' | 'shard';

const WORDS = {
  channel: { subscribe: 'SUBSCRIBE', unsubscribe: 'UNSUBSCRIBE', numbered: 'CHANNELS' },
  pattern: { subscribe: 'PSUBSCRIBE', unsubscribe: 'PUNSUBSCRIBE', numbered: 'PATTERNS' },
  shard: { subscribe: 'SSUBSCRIBE', unsubscribe: 'SUNSUBSCRIBE', numbered: 'SHARDCHANNELS' },
} as const;

/** Maximum number of names in a command. A node accepts 4,096 arguments, including the position. */
const BATCH_MAX = 1_000;
/** Maximum number of commands without a reply. Further changes wait, and are combined. */
const COMMANDS_MAX = 1_024;
/** This many changes of a tick are written at once, because the application may stay busy. Further ones share commands at its end. */
const IMMEDIATE_MAX = 32;
/** If a command with several names fails, the names are divided into this many commands, until the faulty name is alone. */
const PARTS = 16;
/** A name is dropped after the server has ended this many connections when asked for it alone. */
const REJECTIONS_MAX = 3;
/** The client gives up missed messages after losing this many connections while it received them. */
const RESUMES_MAX = 10;
/** Gaps within this time are reported as one. */
const GAPS_TOGETHER_MS = 1_000;
/** Maximum lag of a node that is partitioned from another one and has not noticed it yet. */
const BEHIND_MS_MAX = 10_000;

/** Messages that were published in this period may be missing. `since` is rather too early than too late. */
export interface Gap {
  since: Date;
  until: Date;
  /**
   * - `reconnected`: the server does not store messages.
   * - `forgotten`: the servers have already deleted some of the messages.
   * - `skipped`: the client lagged by more than `lagMsMax`.
   */
  cause: 'reconnected' | 'forgotten' | 'skipped';
}

export function describeGap({ since, until, cause }: Gap): string {
  return `messages from ${since.toISOString()} to ${until.toISOString()} may be missing (${cause})`;
}

/** The events of subscriptions. */
export interface Subscriber {
  /** `pattern` is null if the subscription is to the channel itself. */
  message(kind: Kind, pattern: Buffer | null, channel: Buffer, payload: Buffer): void;
  duplicate(): void;
  /** A duplicate that its publisher has sent again. It has its own place in the position. */
  copy(pattern: Buffer | null, channel: Buffer, payload: Buffer): void;
  /** The server has sent a position with another view or other origins. */
  viewChanged(): void;
  /** Messages may be missing before this point. */
  gap(gap: Gap): void;
  /** All messages that were missed during a disconnect have arrived. */
  resumed(): void;
  /** The server rejects a name, which is dropped. */
  refused(error: CarillonError): void;
  /** All changes were sent. */
  sent(): void;
}

/** Messages that may be missing. */
interface Missed {
  since: number;
  cause: Gap['cause'];
  /** A gap up to `since` was reported. */
  isReported: boolean;
  /** Another gap follows it, which is not reported yet. */
  hasMoreGaps: boolean;
}

/** The numbers of a message. */
interface Label {
  origin: string;
  number: number;
  publisher: number | undefined;
  publication: number;
}

/** Called once, when the server has confirmed or rejected the command. */
export type Settled = (error?: CarillonError) => void;

interface Name {
  kind: Kind;
  name: Word;
  /** The name's key in the map of all names. */
  key: string;
  isWanted: boolean;
  /** Whether the last command for this name was a SUBSCRIBE. */
  isRequested: boolean;
  /** One element for each of its commands without a reply: the callers that wait for that reply. */
  pending: Settled[][];
  /** The previous connection was subscribed to it, so that messages were missed. */
  isInterrupted: boolean;
  /** Maximum number of names in its next command. It decreases with each failure. */
  batchMax: number;
  /** A connection ended before its SUBSCRIBE was confirmed, perhaps because of this name. */
  isSuspect: boolean;
  rejections: number;
  /** The name has been added to a replay. If the node refuses it, the next replay is without it. */
  hasJoined: boolean;
  /** When the application has first asked for it, by `performance.now()`. */
  readonly addedAt: number;
  /** The callers whose change is not sent yet. */
  waiting: Settled[];
}

export class Subscriptions {
  readonly #subscriber: Subscriber;
  readonly #names = new Map<string, Name>();
  /** Names that need a SUBSCRIBE or UNSUBSCRIBE: `isWanted` and `isRequested` differ. The oldest change comes first. */
  readonly #due = new Set<Name>();
  #position = new Position();
  #publications = new Publications();
  #connection: Connection | undefined;
  /** Of the last message on this connection, if that numbers them. */
  #last: Label | undefined;
  /** Number of commands without a reply. */
  #inFlight = 0;
  /** How many of them are about interrupted subscriptions. */
  #restoring = 0;
  /** No command may follow the last one before its reply. */
  #isAlone = false;
  #changesInTick = 0;
  /** Whether the server numbers its messages. Assumed until it rejects CARILLON SUBSCRIBE. */
  #isNumbered = true;
  #isResuming = false;
  #resumesLost = 0;
  /** The server has rejected a resume because of one name, without saying which. The client finds that name on a connection whose messages it drops. */
  #isSearching = false;
  /** Whether the server has confirmed any name on this connection. */
  #hasConfirmed = false;
  #missed: Missed | undefined;
  /** A message has arrived since the last gap, or since the start of the connection. */
  #followsMessage = false;
  /** Remaining attempts to find a server with all missed messages, before the client accepts a gap. */
  #strictLeft = 0;
  #isClosed = false;

  constructor(subscriber: Subscriber) {
    this.#subscriber = subscriber;
  }

  get size(): number {
    return this.#names.size;
  }

  get position(): Position {
    return this.#position;
  }

  /** Whether there are unsent changes. */
  get isDue(): boolean {
    return this.#due.size > 0;
  }

  /** The wanted names of a kind. */
  names(kind: Kind): Word[] {
    return [...this.#names.values()].filter((name) => name.kind === kind && name.isWanted).map(({ name }) => name);
  }

  /** Subscribes. `settled` is called when a server has confirmed all names or rejected one. There is no timeout. */
  add(kind: Kind, names: readonly Word[], settled: Settled): void {
    if (this.#isClosed) return settled(new CarillonError('CLOSED', 'the client was closed'));
    const one = afterAll(names.length, settled);
    for (const word of names) {
      const key = kind + keyOf(word);
      const name = this.#names.get(key) ?? newName(kind, word, key);
      this.#names.set(key, name);
      this.#change(name, true, one);
    }
    this.#sendChanges();
  }

  /** Unsubscribes. `settled` is called when the server has confirmed it, or immediately without a connection. */
  remove(kind: Kind, names: readonly Word[], settled: Settled): void {
    const one = afterAll(names.length, settled);
    for (const word of names) {
      const name = this.#names.get(kind + keyOf(word));
      if (name) this.#change(name, false, one);
      else one();
    }
    this.#sendChanges();
  }

  #change(name: Name, isWanted: boolean, settled: Settled): void {
    this.#want(name, isWanted);
    name.waiting.push(settled);
    if (this.#due.has(name)) return;
    const last = name.pending.at(-1);
    if (last) for (const done of name.waiting.splice(0)) last.push(done);
    else if (isWanted) for (const done of name.waiting.splice(0)) done();
    else this.#forget(name);
  }

  #sendChanges(): void {
    this.#changesInTick += 1;
    if (this.#changesInTick === 1) {
      process.nextTick(() => {
        this.#changesInTick = 0;
        this.#next();
      });
    }
    if (this.#changesInTick > IMMEDIATE_MAX) return;
    this.#next();
    this.#connection?.flush();
  }

  #want(name: Name, isWanted: boolean): void {
    name.isWanted = isWanted;
    if (isWanted === name.isRequested) this.#due.delete(name);
    else this.#due.add(name);
  }

  /** Restores all subscriptions on a new connection, from the client's position. */
  attach(connection: Connection): void {
    this.#connection = connection;
    this.#last = undefined;
    this.#isNumbered = true;
    this.#hasConfirmed = false;
    this.#followsMessage = true;
    connection.onPush = (type, items) => this.#receive(type, items);
    const interrupted = [...this.#names.values()].filter((name) => name.isInterrupted);
    if (interrupted.length === 0) {
      // All of them were unsubscribed meanwhile.
      this.#missed = undefined;
      this.#isSearching = false;
    }
    if (interrupted.length > 0 && this.#position.isKnown && !this.#isSearching) this.#join(interrupted, connection);
    this.#next();
  }

  /** Called when the connection is lost. `servers` is the number of servers that may have the missed messages. */
  detach(connection: Connection, servers: number, reason: CarillonError): void {
    this.#connection = undefined;
    this.#inFlight = this.#restoring = 0;
    this.#isAlone = false;
    this.#isSearching &&= reason.code !== 'GAP';
    const asked = [...this.#names.values()].filter((name) => name.pending.length > 0 && name.isRequested);
    for (const name of this.#names.values()) {
      name.isInterrupted ||= name.isRequested && name.pending.length === 0;
      name.isRequested = false;
      name.waiting = takeCallers(name);
      this.#want(name, name.isWanted);
      if (!name.isWanted) this.#forget(name);
    }
    if ([...this.#names.values()].some((name) => name.isInterrupted)) {
      this.#missed ??= { since: connection.completeUntil - BEHIND_MS_MAX, cause: 'reconnected', isReported: false, hasMoreGaps: false };
      // Two attempts for each: an address can lead to several servers, and a busy one may be skipped.
      if (this.#strictLeft === 0) this.#strictLeft = 2 * servers;
    }
    if (this.#isResuming && reason.code !== 'GAP') this.#resumesLost += 1;
    if (reason.code === 'LAG' || this.#resumesLost === RESUMES_MAX) {
      this.#position = new Position();
      this.#publications = new Publications();
      this.#resumesLost = 0;
      if (this.#missed) this.#missed.cause = reason.code === 'LAG' ? 'skipped' : 'forgotten';
    }
    // If the server disconnects the client because of one name, the other names must not be affected repeatedly.
    if (!this.#isResuming && reason.code === 'LOST') this.#suspect(asked);
    this.#isResuming = false;
  }

  /** Drops all names. */
  close(): void {
    this.#isClosed = true;
    for (const name of [...this.#names.values()]) this.#forget(name, new CarillonError('CLOSED', 'the client was closed'));
  }

  /** Sends all changes that need not wait for a reply. */
  #next(): void {
    while (this.#connection && !this.#connection.hasEnded && !this.#isAlone && this.#inFlight < COMMANDS_MAX) {
      const first = this.#first();
      if (!first) break;
      // The first reply shows whether the server numbers its messages.
      const isAlone = first.isSuspect || this.#isSearching || (this.#isNumbered && !this.#hasConfirmed);
      if (isAlone && this.#inFlight > 0) break;
      this.#isAlone = isAlone;
      if (first.isWanted) this.#subscribe(this.#batch(first));
      else this.#unsubscribe(this.#batch(first));
    }
    if (this.#due.size === 0) this.#subscriber.sent();
  }

  /** The name that has waited longest. Interrupted subscriptions are older than all changes. */
  #first(): Name | undefined {
    for (const name of this.#due) if (name.isInterrupted) return name;
    return this.#isSearching ? undefined : this.#due.values().next().value;
  }

  /** The names that can share a command with this one. */
  #batch({ isWanted, isInterrupted, kind, batchMax }: Name): Name[] {
    const isOfOneKind = !isWanted || !this.#isNumbered;
    const batch: Name[] = [];
    for (const name of this.#due) {
      if (batch.length === batchMax) break;
      const goesToo = name.isWanted === isWanted && name.isInterrupted === isInterrupted && name.batchMax === batchMax;
      if (goesToo && (!isOfOneKind || name.kind === kind)) batch.push(name);
    }
    return batch;
  }

  /** Subscribes to the names that were added during the failure, and then resumes. The replay thus includes their messages since then. */
  #join(interrupted: Name[], connection: Connection): void {
    const added = [...this.#due].filter((name) => !name.isInterrupted && !name.hasJoined);
    if (added.length === 0 || !connection.hasSession) return this.#resume(interrupted);
    for (const name of added) name.hasJoined = true;
    this.#isAlone = true;
    const commands = inBatches(added, ['MORE']);
    const take = afterAll(commands.length, (error) => {
      if (error) return connection.close(new CarillonError('GAP', `the client resumes without its new names: ${error.message}`));
      // The node has all of them, also those that the application has left meanwhile.
      const joined = added.map((name) => this.#names.get(name.key) ?? name);
      const callers = joined.flatMap((name) => name.waiting.splice(0));
      for (const name of joined) this.#names.set(name.key, Object.assign(name, { isInterrupted: true }));
      // A node of 0.4.0 rejects this, and sends the earlier messages, too.
      for (const words of joinTimes(added)) connection.send(words, () => {});
      this.#resume([...interrupted.filter((name) => name.isWanted), ...joined]);
      // ioredis must have the confirmations before the messages.
      for (const done of callers) done();
    });
    for (const words of commands) connection.send(words, (reply) => take(reply instanceof CarillonError ? reply : undefined));
  }

  #resume(names: Name[]): void {
    const isStrict = this.#strictLeft > 0;
    this.#isResuming = this.#isAlone = true;
    const commands = inBatches(names, [...(isStrict ? ['COMPLETE'] : []), ...this.#position.words()]);
    this.#send(names, true, commands, 0, (error) => {
      this.#resumesLost = 0;
      if (!error) return;
      this.#isResuming = false;
      if (error.message.startsWith('GAP')) {
        if (!isStrict) return;
        this.#strictLeft -= 1;
        // Another server may have more messages.
        if (this.#strictLeft > 0)
          this.#connection?.close(new CarillonError('GAP', `another server may have the missed messages: ${error.message}`));
        else this.#resumeWanted(names);
      } else if (isRefusal(error)) {
        this.#isSearching = true;
      } else {
        this.#isNumbered = false;
        // The position would become too old.
        this.#position = new Position();
      }
    });
  }

  /** Resumes without those that were unsubscribed meanwhile. */
  #resumeWanted(names: Name[]): void {
    const wanted = names.filter((name) => name.isWanted && this.#names.get(name.key) === name);
    if (wanted.length > 0) this.#resume(wanted);
  }

  #subscribe(names: Name[]): void {
    const isNumbered = this.#isNumbered;
    const { subscribe } = WORDS[names[0]!.kind];
    const words = isNumbered ? ['CARILLON', 'SUBSCRIBE', ...numbered(names)] : [subscribe, ...names.map(({ name }) => name)];
    this.#send(names, true, [words], isNumbered ? 0 : names.length, (error) => {
      if (!error) return;
      if (isNumbered && !isRefusal(error)) {
        // A plain Redis, or a user without permission for this command.
        this.#isNumbered = false;
      } else if (names.length > 1) {
        divide(names);
      } else if (names[0]!.pending.length === 0) {
        const [{ kind, name }] = names as [Name];
        this.#refuse(names[0]!, `the server rejected the subscription to the ${kind} '${shorten(name)}': ${error.message}`);
      }
    });
  }

  #unsubscribe(names: Name[]): void {
    const { unsubscribe } = WORDS[names[0]!.kind];
    this.#send(names, false, [[unsubscribe, ...names.map(({ name }) => name)]], names.length);
  }

  /** Sends commands that count as one. `answered` handles an error of the server, and can send further commands. */
  #send(names: Name[], isRequested: boolean, commands: Word[][], confirmations: number, answered?: Settled): void {
    const restoring = Number(names[0]!.isInterrupted);
    this.#inFlight += 1;
    this.#restoring += restoring;
    for (const name of names) {
      name.isRequested = isRequested;
      name.pending.push(name.waiting.splice(0));
      this.#want(name, name.isWanted);
    }
    let error: CarillonError | undefined;
    let left = commands.length;
    const take = (reply: Reply) => {
      // `detach` handles the loss of the connection.
      if (reply instanceof CarillonError && reply.code !== 'REPLY') return;
      if (reply instanceof CarillonError) error ??= reply;
      left -= 1;
      if (left > 0) return;
      this.#inFlight -= 1;
      this.#restoring -= restoring;
      this.#isAlone = false;
      for (const name of names) {
        const callers = name.pending.shift() ?? [];
        if (!isRequested) this.#unsubscribed(name, callers);
        else if (error) this.#putBack(name, callers);
        else this.#confirm(name, callers);
      }
      answered?.(error);
      if (this.#restoring === 0) this.#confirmed();
      this.#next();
    };
    for (const words of commands) this.#connection!.send(words, take, confirmations);
  }

  #unsubscribed(name: Name, callers: Settled[]): void {
    if (!name.isWanted && name.pending.length === 0) this.#forget(name);
    for (const done of callers) done();
  }

  /** A SUBSCRIBE has failed. Its callers wait for the next command with this name. */
  #putBack(name: Name, callers: Settled[]): void {
    if (name.pending[0]) {
      name.pending[0] = callers.concat(name.pending[0]);
      return;
    }
    name.waiting = callers.concat(name.waiting);
    name.isRequested = false;
    this.#want(name, name.isWanted);
    if (!name.isWanted) this.#forget(name);
  }

  #confirm(name: Name, callers: Settled[]): void {
    this.#hasConfirmed = true;
    name.batchMax = BATCH_MAX;
    name.isSuspect = false;
    name.rejections = 0;
    if (this.#isSearching) {
      // Messages of this name are missing until the client resumes.
      name.waiting = callers.concat(name.waiting);
      return;
    }
    name.isInterrupted = false;
    for (const done of callers) done();
  }

  #confirmed(): void {
    for (const name of this.#due) if (name.isInterrupted && name.isWanted) return;
    if (this.#isSearching) {
      this.#connection?.close(new CarillonError('GAP', 'the names that the server refused are known, and the others can resume'));
      return;
    }
    this.#strictLeft = 0;
    // After a resume, `carillon-position` has already cleared `#missed`.
    if (this.#missed) this.#reportGap(this.#missed.cause);
    this.#missed = undefined;
  }

  #receive(type: string, items: Reply[]): void {
    if (this.#isSearching) return;
    switch (type) {
      case 'message':
        return this.#takePlain('channel', null, bytesOf(items[1]), bytesOf(items[2]));
      case 'smessage':
        return this.#takePlain('shard', null, bytesOf(items[1]), bytesOf(items[2]));
      case 'pmessage':
        return this.#takePlain('channel', bytesOf(items[1]), bytesOf(items[2]), bytesOf(items[3]));
      case 'carillon-message':
      case 'carillon-smessage': {
        const [publisher, publication] = items.length > 6 ? [numberOf(items[4]), numberOf(items[5])] : [undefined, 0];
        this.#last = { origin: originOf(bytesOf(items[1])), number: numberOf(items[2]), publisher, publication };
        const kind = type === 'carillon-message' ? 'channel' : 'shard';
        return this.#takeNumbered(this.#last, kind, listOf(items[3]), bytesOf(items.at(-2)), bytesOf(items.at(-1)));
      }
      case 'carillon-gap':
        this.#position.takeGap(originOf(bytesOf(items[1])), numberOf(items[2]));
        if (!this.#missed || (this.#missed.isReported && !this.#followsMessage)) break;
        this.#followsMessage = false;
        // The server reports one for each origin, and can report more between the stored messages.
        this.#missed.hasMoreGaps = this.#missed.isReported && Date.now() - this.#missed.since < GAPS_TOGETHER_MS;
        if (!this.#missed.hasMoreGaps) this.#reportGap('forgotten');
        break;
      case 'carillon-position':
        if (this.#position.take(numberOf(items[1]), listOf(items[2]))) this.#subscriber.viewChanged();
        if (this.#isResuming && this.#missed) {
          if (this.#missed.hasMoreGaps) this.#reportGap('forgotten');
          else if (!this.#missed.isReported) this.#subscriber.resumed();
          this.#missed = undefined;
        }
        this.#isResuming = false;
        break;
      default: // Other pushes do not concern subscriptions.
    }
  }

  /** A message in Redis's form. In a session, it continues the batch of the message before it. */
  #takePlain(kind: Kind, pattern: Buffer | null, channel: Buffer, payload: Buffer): void {
    if (!this.#last || !this.#connection?.hasSession)
      return this.#subscriber.message(pattern ? 'pattern' : kind, pattern, channel, payload);
    this.#last.number += 1;
    this.#last.publication += 1;
    this.#takeNumbered(this.#last, kind, [pattern], channel, payload);
  }

  /** `by` has the matching subscriptions: patterns, and null for the channel itself. */
  #takeNumbered({ origin, number, publisher, publication }: Label, kind: Kind, by: Reply[], channel: Buffer, payload: Buffer): void {
    this.#followsMessage = true;
    const isNew = this.#position.note(origin, number);
    this.#position.publisher = publisher;
    if (publisher !== undefined) this.#position.publication = publication;
    const isCopy = publisher !== undefined && !this.#publications.note(publisher, publication, performance.now());
    if (!isNew || isCopy) {
      this.#subscriber.duplicate();
      if (isNew) for (const pattern of by) this.#subscriber.copy(pattern === null ? null : bytesOf(pattern), channel, payload);
      return;
    }
    for (const pattern of by) {
      if (pattern === null) this.#subscriber.message(kind, null, channel, payload);
      else this.#subscriber.message('pattern', bytesOf(pattern), channel, payload);
    }
  }

  #reportGap(cause: Gap['cause']): void {
    const missed = this.#missed!;
    const [since, until] = [new Date(missed.since), new Date()];
    Object.assign(missed, { since: until.getTime(), isReported: true, hasMoreGaps: false });
    this.#subscriber.gap({ since, until, cause });
  }

  /** Called with the names that were not confirmed when the connection was lost. */
  #suspect(names: Name[]): void {
    const [name] = names;
    divide(names);
    for (const suspect of names) suspect.isSuspect = true;
    if (name && names.length === 1 && this.#hasConfirmed && ++name.rejections === REJECTIONS_MAX) {
      // Without any confirmed name, the server may end every connection, so this name need not be the cause.
      this.#refuse(
        name,
        `the servers close the connection when the client subscribes to the ${name.kind} '${shorten(name.name)}'; see their logs`,
      );
    }
  }

  #refuse(name: Name, message: string): void {
    const error = new CarillonError('REPLY', message);
    this.#forget(name, error);
    this.#subscriber.refused(error);
  }

  #forget(name: Name, error?: CarillonError): void {
    // The name may have been subscribed again meanwhile.
    if (this.#names.get(name.key) === name) this.#names.delete(name.key);
    this.#due.delete(name);
    for (const done of takeCallers(name)) done(error);
  }
}

function newName(kind: Kind, name: Word, key: string): Name {
  return {
    kind,
    // The caller may reuse its Buffer.
    name: typeof name === 'string' ? name : Buffer.from(name),
    key,
    isWanted: true,
    isRequested: false,
    pending: [],
    isInterrupted: false,
    batchMax: BATCH_MAX,
    isSuspect: false,
    rejections: 0,
    hasJoined: false,
    addedAt: performance.now(),
    waiting: [],
  };
}

/** Removes and returns all callers that wait for a name, in order. */
function takeCallers(name: Name): Settled[] {
  return [...name.pending.splice(0).flat(), ...name.waiting.splice(0)];
}

/** Returns a callback for `count` calls. `settled` is called once: at the first error, or after all calls. */
function afterAll(count: number, settled: Settled): Settled {
  let left = count;
  if (left === 0) settled();
  return (error) => {
    if (left <= 0) return;
    left = error ? 0 : left - 1;
    if (left === 0) settled(error);
  };
}

/** Distributes these names over several commands at the next attempt. */
function divide(names: Name[]): void {
  for (const name of names) name.batchMax = Math.ceil(Math.min(names.length, BATCH_MAX) / PARTS);
}

/** The commands that subscribe to these names. The node delivers nothing before one without MORE. */
function inBatches(names: Name[], last: Word[]): Word[][] {
  const commands: Word[][] = [];
  for (let index = 0; index < names.length; index += BATCH_MAX) {
    const isLast = index + BATCH_MAX >= names.length;
    commands.push(['CARILLON', 'SUBSCRIBE', ...(isLast ? last : ['MORE']), ...numbered(names.slice(index, index + BATCH_MAX))]);
  }
  return commands;
}

/** The commands that tell a node how long ago these names were added. It has just begun the session. */
function joinTimes(names: Name[]): Word[][] {
  const now = performance.now();
  const times = names.map(({ kind, name, addedAt }) => [WORDS[kind].numbered, name, String(Math.ceil(1000 * (now - addedAt)))]);
  const commands: Word[][] = [];
  for (let at = 0; at < times.length; at += BATCH_MAX) commands.push(['CARILLON', 'JOINED', ...times.slice(at, at + BATCH_MAX).flat()]);
  return commands;
}

/** The names as arguments of CARILLON SUBSCRIBE. */
function numbered(names: Name[]): Word[] {
  return (['channel', 'pattern', 'shard'] as const).flatMap((kind) => {
    const own = names.filter((name) => name.kind === kind).map(({ name }) => name);
    return own.length > 0 ? [WORDS[kind].numbered, String(own.length), ...own] : [];
  });
}

/** Whether the user lacks permission for one of the names. Other errors mean that the server does not support CARILLON SUBSCRIBE. */
function isRefusal(error: CarillonError): boolean {
  return error.message.startsWith('NOPERM') && !/'carillon/i.test(error.message);
}

/** Shortens a name for an error message. */
function shorten(word: Word): string {
  const name = word.toString();
  return name.length > 100 ? `${name.slice(0, 100)}…` : name;
}
