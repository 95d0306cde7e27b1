// The other servers of a namespace: which ones are alive, and their responses. Requests do not wait for dead servers.

import { randomBytes } from 'node:crypto';
import { setTimeout as pause } from 'node:timers/promises';
import { type Message, Type } from './messages.js';
import type { Wire } from './wire.js';

/** Default timeout of a request, as in Socket.IO's adapters. */
const ANSWER_MS_MAX = 5_000;
/** Interval between checks whether the servers that have not responded are still connected to the broker. */
const CHECK_MS = 250;
/** A server counts as dead after this many checks without a connection. A live server reconnects sooner. */
const CHECKS_MAX = 4;
/** A server is removed from the list after this time without a connection. When it returns, it introduces itself again. */
const GONE_MS = 30_000;
/** Number of requests for an introduction while servers are unknown, and the pause between them. */
const GREETINGS_MAX = 5;
const GREETING_MS = 20;

export type Answer = Message & { data: Record<string, unknown> };

/** A request that waits for responses of other servers. */
interface Request {
  /** Servers that have not responded, with the number of consecutive checks at which they had no connection. */
  missing: Map<string, number>;
  answered: (answer: Answer) => void;
  died: (uid: string) => void;
}

/** Some servers did not respond before the timeout. */
export class LateError extends Error {
  constructor(
    message: string,
    readonly answers: Answer[],
  ) {
    super(message);
  }
}

export class Peers {
  readonly #wire: Wire;
  readonly #forgotten: (uid: string, at: number) => void;
  /** The servers for which requests wait: those of the last check, and those that may just be reconnecting to the broker. */
  expected: ReadonlySet<string> = new Set();
  /** The other servers, each with the time at which it lost its connection to the broker. */
  readonly #known = new Map<string, number | undefined>();
  readonly #requests = new Map<string, Request>();
  readonly #cleaning: NodeJS.Timeout;
  #checking: Promise<Set<string>> | undefined;
  #timer: NodeJS.Timeout | undefined;
  #isFindingDead = false;

  /** `forgotten` is called for each server that has ended, with the time of that. Its users can recover for `keptMs`. */
  constructor(wire: Wire, forgotten: (uid: string, at: number) => void, keptMs = Infinity) {
    const intervalMs = Math.min(Math.max(keptMs / 4, CHECK_MS), GONE_MS);
    // The client reports a failure.
    this.#cleaning = setInterval(() => this.#known.size > 0 && this.present().catch(() => {}), intervalMs).unref();
    this.#wire = wire;
    this.#forgotten = forgotten;
  }

  get isAsking(): boolean {
    return this.#requests.size > 0 || this.#checking !== undefined;
  }

  /** Called for each message of a server. */
  note(uid: string): void {
    this.#known.set(uid, undefined);
  }

  forget(uid: string): void {
    const at = this.#known.get(uid) ?? Date.now();
    this.#known.delete(uid);
    this.#forgotten(uid, at);
  }

  /** For how long a server has been without a connection to the broker. */
  absentMs(uid: string): number {
    return Date.now() - (this.#known.get(uid) ?? Date.now());
  }

  /** The servers that are connected to the broker. Concurrent calls share one check. */
  present(): Promise<Set<string>> {
    this.#checking ??= this.#check().finally(() => (this.#checking = undefined));
    return this.#checking;
  }

  async #check(): Promise<Set<string>> {
    for (let attempt = 1; ; attempt += 1) {
      const uids = [...this.#known.keys()];
      const { present, areAll } = await this.#wire.look(uids);
      const now = Date.now();
      for (const uid of uids) {
        if (!this.#known.has(uid)) continue; // it has closed meanwhile
        const since = present.has(uid) ? undefined : (this.#known.get(uid) ?? now);
        if (since !== undefined && now - since > GONE_MS) this.forget(uid);
        else this.#known.set(uid, since);
      }
      // A new server may not have introduced itself yet.
      if (areAll || attempt === GREETINGS_MAX) {
        const isExpected = (uid: string) => now - (this.#known.get(uid) ?? now) < CHECKS_MAX * CHECK_MS;
        this.expected = new Set(uids.filter((uid) => this.#known.has(uid) && isExpected(uid)));
        return present;
      }
      this.#wire.send({ type: Type.Greeting });
      await pause(GREETING_MS);
    }
  }

  /**
   * Asks all other servers. Resolves when each one has responded or died. With `isEnough`, one response can be sufficient, so it resolves
   * when that accepts one, and does not wait for servers without a connection to the broker.
   */
  async ask(type: Type, question: object, timeoutMs = ANSWER_MS_MAX, isEnough?: (answer: Answer) => boolean): Promise<Answer[]> {
    const present = await this.present();
    const missing = new Map([...(isEnough ? present : this.expected)].map((uid) => [uid, 0]));
    const [expected, answers] = [missing.size, [] as Answer[]];
    if (expected === 0) return answers;
    return new Promise((resolve, reject) => {
      const late = () => {
        this.#requests.delete(requestId);
        reject(new LateError(`timeout reached: only ${answers.length} responses received out of ${expected}`, answers));
      };
      const timer = setTimeout(late, timeoutMs);
      const check = (isDone: boolean) => {
        if (!isDone && missing.size > 0) return;
        clearTimeout(timer);
        this.#requests.delete(requestId);
        resolve(answers);
      };
      const answered = (answer: Answer) => {
        answers.push(answer);
        check(isEnough?.(answer) ?? false);
      };
      const requestId = this.#expect({ missing, answered, died: () => check(false) });
      if (this.#wire.send({ type, data: { ...question, requestId } })) return;
      clearTimeout(timer);
      this.#requests.delete(requestId);
      reject(new TypeError('the request contains what JSON cannot express'));
    });
  }

  /**
   * Asks the clients of all other servers. Each server first responds with the number of its clients, then with the response of each
   * client. As Socket.IO expects, `counted` is called once for each server that is expected at the start.
   */
  askUsers(question: object, timeoutMs: number | undefined, counted: (users: number) => void, answered: (answer: unknown) => void): void {
    const missing = new Map<string, number>();
    const early: Answer[] = [];
    let expected: Set<string> | undefined;
    const take = (answer: Answer) => {
      if (!expected) return void early.push(answer);
      const { uid, type, data } = answer;
      if (!expected.has(uid)) return;
      if (type === Type.ClientCount) counted(data['clientCount'] as number);
      else answered(data['packet']);
    };
    const died = (uid: string) => {
      expected?.delete(uid);
      counted(0);
    };
    const requestId = this.#expect({ missing, answered: take, died });
    setTimeout(() => this.#requests.delete(requestId), timeoutMs);
    const begin = () => {
      expected = new Set(this.expected);
      const heard = new Set(early.map(({ uid }) => uid));
      for (const uid of expected) if (!heard.has(uid)) missing.set(uid, 0);
      early.forEach(take);
    };
    this.present().then(begin, () => {}); // the caller's own request fails as well
    this.#wire.send({ type: Type.Event, data: { ...question, requestId } });
  }

  /** Passes a response to its request, unless that has ended. */
  take(answer: Answer): void {
    const request = this.#requests.get(answer.data['requestId'] as string);
    request?.missing.delete(answer.uid);
    request?.answered(answer);
  }

  close(): void {
    clearInterval(this.#cleaning);
    clearInterval(this.#timer);
  }

  /** Adds a request. While there are requests, a timer checks for dead servers. */
  #expect(request: Request): string {
    const requestId = randomBytes(8).toString('hex');
    this.#requests.set(requestId, request);
    this.#timer ??= setInterval(() => void this.#findDead().catch(() => {}), CHECK_MS);
    return requestId;
  }

  async #findDead(): Promise<void> {
    if (this.#requests.size === 0) {
      clearInterval(this.#timer);
      this.#timer = undefined;
      return;
    }
    // A late result counts once.
    if (this.#isFindingDead) return;
    this.#isFindingDead = true;
    const present = await this.present().finally(() => (this.#isFindingDead = false));
    for (const { missing, died } of [...this.#requests.values()]) {
      for (const [uid, checks] of [...missing]) {
        const now = present.has(uid) ? 0 : checks + 1;
        missing.set(uid, now);
        if (now < CHECKS_MAX) continue;
        missing.delete(uid);
        died(uid);
      }
    }
  }
}
