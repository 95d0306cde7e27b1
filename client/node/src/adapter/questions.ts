// Requests to all other servers of a namespace, such as `fetchSockets`. They do not wait for dead servers.

import { randomBytes } from 'node:crypto';
import { resultWithin } from '../deadline.js';
import { type Message, Type } from './messages.js';
import { type Peers, RECONNECT_MS } from './peers.js';
import type { Wire } from './wire.js';

/** Default timeout of a request, as in Socket.IO's adapters. */
const ANSWER_MS_MAX = 5_000;
/** Interval between checks whether the servers that have not responded are still connected to the broker. */
const CHECK_MS = 250;
/** A server counts as dead after this many checks without a connection. */
const CHECKS_MAX = RECONNECT_MS / CHECK_MS;

const STRANGER =
  'timeout reached: a subscriber of the namespace has not introduced itself; look for a server that hangs, or for another program that subscribes';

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

export class Questions {
  readonly #wire: Wire;
  readonly #peers: Peers;
  readonly #requests = new Map<string, Request>();
  #timer: NodeJS.Timeout | undefined;
  #isFindingDead = false;

  constructor(wire: Wire, peers: Peers) {
    this.#wire = wire;
    this.#peers = peers;
  }

  get areOpen(): boolean {
    return this.#requests.size > 0 || this.#peers.isChecking;
  }

  /** Asks all other servers. Resolves when each one has responded or died. */
  async ask(type: Type, question: object, timeoutMs = ANSWER_MS_MAX): Promise<Answer[]> {
    const met = this.#peers.meet();
    await resultWithin(timeoutMs, met);
    // The first check can be late, too, because the broker is away.
    if (!this.#peers.hasStrangers) await met;
    if (this.#peers.hasStrangers) throw new LateError(STRANGER, []);
    const missing = new Map([...this.#peers.expected].map((uid) => [uid, 0]));
    const expected = missing.size;
    const answers: Answer[] = [];
    if (expected === 0) return answers;
    return new Promise((resolve, reject) => {
      const late = () => {
        this.#requests.delete(requestId);
        reject(new LateError(`timeout reached: only ${answers.length} responses received out of ${expected}`, answers));
      };
      const timer = setTimeout(late, timeoutMs);
      const check = () => {
        if (missing.size > 0) return;
        clearTimeout(timer);
        this.#requests.delete(requestId);
        resolve(answers);
      };
      const answered = (answer: Answer) => {
        answers.push(answer);
        check();
      };
      const requestId = this.#expect({ missing, answered, died: check });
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
      expected = new Set(this.#peers.expected);
      const heard = new Set(early.map(({ uid }) => uid));
      for (const uid of expected) if (!heard.has(uid)) missing.set(uid, 0);
      early.forEach(take);
    };
    this.#peers.meet().then(begin, () => {}); // the caller's own request fails as well
    this.#wire.send({ type: Type.Event, data: { ...question, requestId } });
  }

  /** Passes a response to its request, unless that has ended. */
  take(answer: Answer): void {
    const request = this.#requests.get(answer.data['requestId'] as string);
    request?.missing.delete(answer.uid);
    request?.answered(answer);
  }

  close(): void {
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
    const present = await this.#peers.present().finally(() => (this.#isFindingDead = false));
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
