// Requests to one server, which can be this one.

import { textOf } from '../../error.js';
import { type Message, Type } from '../messages.js';
import type { Peers } from '../peers.js';
import type { Wire } from '../wire.js';
import { Gathering, inBatches } from './batches.js';
import { KeeperRequest } from './keeper-request.js';
import type { KeeperService, RequestOf, ResultOf, Service } from './protocol.js';
import { decodeResult, encodeResult } from './results.js';

/** Timeout of a request. Repeating it sooner would only add to the load of a slow keeper. Requests to a dead one are abandoned. */
const CALL_MS_MAX = 8_000;
/** Interval between checks of all open requests. They share one timer, because a move has thousands of them. */
const CHECK_MS = 50;
/** After this much of results, the next one waits until the broker has them. Many at once would fill the client's queue. */
const RESULT_BYTES = 1024 * 1024;

export interface Services {
  /** Undefined unless this server is a keeper. */
  keeper(): KeeperService | undefined;
  release: Service['release'];
  /** Called when a keeper is slow. */
  doubt(): void;
}

interface Call {
  id: number;
  name: keyof Service;
  request: unknown;
}

interface Result {
  id: number;
  name: keyof Service;
  result: unknown;
}

export class Calls {
  readonly #wire: Wire;
  readonly #services: Services;
  readonly #waiting = new Map<number, { uid: string; name: keyof Service; endMs: number; take: (result: never) => void }>();
  readonly #keeperRequests = new Set<Pick<KeeperRequest<unknown>, 'wait'>>();
  /** The servers that have sent a result since the last check. */
  readonly #heard = new Set<string>();
  /** By their receiver. */
  readonly #unsentCalls = new Map<string, Call[]>();
  readonly #unsentResults = new Map<string, Result[]>();
  readonly #gatheringCalls = new Gathering(() => this.#sendCalls());
  readonly #gatheringResults = new Gathering(() => this.#sendResults());
  #timer: NodeJS.Timeout | undefined;
  #isClosed = false;
  #lastId = 0;
  #answering = Promise.resolve();
  #resultBytes = 0;

  constructor(wire: Wire, peers: Peers, services: Services) {
    this.#wire = wire;
    this.#services = services;
    peers.on('absent', (uid) => this.#abandon(uid)).on('ended', (uid) => this.#abandon(uid));
  }

  ask<Name extends keyof Service>(uid: string, name: Name, request: RequestOf<Name>): Promise<ResultOf<Name>> {
    return new Promise((resolve) => this.#call(uid, name, request, resolve));
  }

  /** As `ask`, if the result does not matter. */
  tell<Name extends keyof Service>(uid: string, name: Name, request: RequestOf<Name>): void {
    const call = { id: 0, name, request };
    if (uid === this.#wire.uid) queueMicrotask(() => void this.#serve(uid, call));
    else this.#send(uid, call);
  }

  /** Asks keepers in turn, and returns the first useful answer. */
  askAny<Name extends keyof KeeperService>(uids: readonly string[], name: Name, request: RequestOf<Name>): Promise<ResultOf<Name>> {
    return new Promise((resolve) => {
      const open = new KeeperRequest<ResultOf<Name>>(
        uids,
        (uid, take) => this.#call(uid, name, request, take),
        (result) => {
          this.#keeperRequests.delete(open);
          resolve(result);
        },
      );
      this.#keeperRequests.add(open);
      open.askNext();
    });
  }

  /** Ends all requests, also later ones. This server still answers those of others. */
  close(): void {
    this.#isClosed = true;
    this.#abandon();
  }

  /** Ends the open requests to a server that cannot answer, or to all. */
  #abandon(server?: string): void {
    for (const [id, { uid }] of this.#waiting) if (uid === (server ?? uid)) queueMicrotask(() => this.#settle(id, 'later'));
  }

  /** Handles requests or results. */
  take({ uid, type, data = {} }: Message): void {
    const batch = data['batch'] ?? [];
    if (type === Type.Call) {
      for (const call of batch as Call[]) void this.#answer(uid, call);
      return;
    }
    if (this.#timer) this.#heard.add(uid);
    for (const { id, result } of batch as Result[]) {
      const call = this.#waiting.get(id);
      if (call) this.#settle(id, decodeResult(call.name, result));
    }
  }

  #call<Name extends keyof Service>(uid: string, name: Name, request: RequestOf<Name>, take: (result: ResultOf<Name>) => void): void {
    if (this.#isClosed) return take('later');
    const call = { id: (this.#lastId += 1), name, request };
    this.#waiting.set(call.id, { uid, name, endMs: performance.now() + CALL_MS_MAX, take });
    this.#timer ??= setTimeout(() => this.#check(), CHECK_MS);
    if (uid === this.#wire.uid) void this.#serve(uid, call).then((result) => this.#settle(call.id, result));
    else this.#send(uid, call);
  }

  #settle(id: number, result: unknown): void {
    const call = this.#waiting.get(id);
    this.#waiting.delete(id);
    call?.take((result ?? 'later') as never);
  }

  /** A late check counts as one interval, because this server was too busy to read. */
  #check(): void {
    const now = performance.now();
    for (const [id, { endMs }] of this.#waiting) {
      if (endMs > now) break;
      this.#settle(id, 'later');
    }
    for (const request of this.#keeperRequests) if (!request.wait(CHECK_MS, this.#heard)) this.#services.doubt();
    this.#heard.clear();
    this.#timer = this.#waiting.size > 0 ? this.#timer?.refresh() : undefined;
  }

  #send(uid: string, call: Call): void {
    append(this.#unsentCalls, uid, call);
    this.#gatheringCalls.sendWithOthers();
  }

  #sendCalls(): void {
    for (const [uid, calls] of this.#unsentCalls)
      for (const batch of inBatches(calls)) this.#wire.send({ type: Type.Call, data: { batch } }, uid);
    this.#unsentCalls.clear();
  }

  async #answer(uid: string, call: Call): Promise<void> {
    const { id, name } = call;
    const result = await this.#serve(uid, call);
    append(this.#unsentResults, uid, { id, name, result });
    this.#gatheringResults.sendSoon();
  }

  #sendResults(): void {
    const encode = ({ id, name, result }: Result) => ({ id, result: encodeResult(name, result) });
    for (const [uid, results] of this.#unsentResults)
      for (const batch of inBatches(results)) this.#sendInTurn(uid, () => ({ batch: batch.map(encode) }));
    this.#unsentResults.clear();
  }

  #sendInTurn(uid: string, encode: () => object): void {
    const end = performance.now() + CALL_MS_MAX;
    const send = async () => {
      if (performance.now() < end) this.#resultBytes += this.#wire.send({ type: Type.Result, data: encode() }, uid)?.frame.length ?? 0;
      if (this.#resultBytes < RESULT_BYTES) return;
      this.#resultBytes = 0;
      await this.#wire.sent;
    };
    this.#answering = this.#answering.then(send).catch((error: unknown) => this.#report(error));
  }

  #report(error: unknown): void {
    this.#wire.report('call', `this server cannot answer a request for a recovery: ${textOf(error)}`);
  }

  async #serve(uid: string, { name, request }: Call): Promise<unknown> {
    try {
      if (name === 'release') return await this.#services.release(request as never, uid);
      if (name === 'claim' || name === 'replay' || name === 'page') return await this.#services.keeper()?.[name](request as never, uid);
    } catch (error) {
      this.#report(error);
    }
    return 'later';
  }
}

function append<Item>(lists: Map<string, Item[]>, key: string, item: Item): void {
  if (!lists.get(key)?.push(item)) lists.set(key, [item]);
}
