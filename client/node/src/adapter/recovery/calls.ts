// Requests to one server, which can be this one.

import { textOf } from '../../error.js';
import { type Message, Type } from '../messages.js';
import type { Peers } from '../peers.js';
import type { Wire } from '../wire.js';
import { Gathering, inBatches } from './batches.js';
import { type KeeperService, type RequestOf, type ResultOf, type Service, isOfOneKeeper } from './protocol.js';
import { CURRENT, OLD } from './results.js';

/** Timeout of a request. Repeating it sooner would only add to the load of a slow keeper. Requests to a dead one are abandoned. */
const CALL_MS_MAX = 8_000;
/** The next keeper is asked, too, if one has answered nothing for this time. */
const PATIENCE_MS = 200;
/** How long a slow keeper can still correct the refusal of another one. */
const CORRECTION_MS_MAX = 1_000;
/** After this much of results, the next one waits until the broker has them. Many at once would fill the client's queue. */
const RESULT_BYTES = 1024 * 1024;

export interface Services {
  /** Undefined unless this server is a keeper. */
  keeper(): KeeperService | undefined;
  release: Service['release'];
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
  readonly #peers: Peers;
  readonly #services: Services;
  readonly #waiting = new Map<number, { uid: string; name: keyof Service; resolve: (result: unknown) => void }>();
  /** The number of messages with results from each server. */
  readonly #results = new Map<string, number>();
  /** By their receiver. */
  readonly #unsentCalls = new Map<string, Call[]>();
  readonly #unsentResults = new Map<string, Result[]>();
  readonly #gatheringCalls = new Gathering(() => this.#sendCalls());
  readonly #gatheringResults = new Gathering(() => this.#sendResults());
  #lastId = 0;
  #answering = Promise.resolve();
  #resultBytes = 0;

  constructor(wire: Wire, peers: Peers, services: Services) {
    this.#wire = wire;
    this.#peers = peers;
    this.#services = services;
    peers.on('absent', (uid) => this.abandon(uid)).on('ended', (uid) => this.abandon(uid));
  }

  ask<Name extends keyof Service>(uid: string, name: Name, request: RequestOf<Name>): Promise<ResultOf<Name>> {
    const call = { id: (this.#lastId += 1), name, request };
    return new Promise((settle) => {
      const resolve = (result: unknown) => {
        clearTimeout(timer);
        this.#waiting.delete(call.id);
        settle((result ?? 'later') as ResultOf<Name>);
      };
      const timer = setTimeout(resolve, CALL_MS_MAX);
      this.#waiting.set(call.id, { uid, name, resolve });
      if (uid === this.#wire.uid) void this.#serve(uid, call).then(resolve);
      else this.#send(uid, call);
    });
  }

  /** As `ask`, if the result does not matter. */
  tell<Name extends keyof Service>(uid: string, name: Name, request: RequestOf<Name>): void {
    const call = { id: 0, name, request };
    if (uid === this.#wire.uid) queueMicrotask(() => void this.#serve(uid, call));
    else this.#send(uid, call);
  }

  /** Asks keepers in turn, and returns the first useful answer. `doubt` is called for a slow one. */
  askAny<Name extends keyof KeeperService>(
    uids: readonly string[],
    name: Name,
    request: RequestOf<Name>,
    doubt: () => void,
  ): Promise<ResultOf<Name>> {
    return new Promise((resolve) => {
      const refusals: ResultOf<Name>[] = [];
      let asked = 0;
      let isDone = false;
      let stopWaiting = () => {};
      const finish = (result = bestOf(refusals)) => {
        isDone = true;
        resolve(result);
      };
      const take = (result: ResultOf<Name>) => {
        if (isDone) return;
        stopWaiting();
        if (result !== 'later' && !isOfOneKeeper(result)) return finish(result);
        refusals.push(result);
        proceed();
      };
      const proceed = () => {
        if (refusals.length === uids.length) return finish();
        const uid = uids[asked++];
        if (uid) void this.ask(uid, name, request).then(take);
        stopWaiting = this.#whenSilent(uid, uid ? PATIENCE_MS : refusals.length > 0 ? CORRECTION_MS_MAX : CALL_MS_MAX, () => {
          doubt();
          if (uid) proceed();
          else finish();
        });
      };
      proceed();
    });
  }

  /** A server that answers other requests gets more time: asking a second one would double the load. The result cancels the wait. */
  #whenSilent(uid = '', waitMs: number, silent: () => void): () => void {
    let results = this.#results.get(uid);
    let checking: NodeJS.Immediate | undefined;
    const check = () => {
      if (this.#results.get(uid) === results) return silent();
      results = this.#results.get(uid);
      timer.refresh();
    };
    // This server may have been too busy to read.
    const timer = setTimeout(() => (checking = setImmediate(check)), waitMs);
    return () => {
      clearTimeout(timer);
      clearImmediate(checking);
    };
  }

  /** Ends the requests to a server that cannot answer, or all requests. */
  abandon(server?: string): void {
    if (server) this.#results.delete(server);
    for (const { uid, resolve } of this.#waiting.values()) if (uid === (server ?? uid)) resolve('later');
  }

  /** Handles requests or results. Up to version 2, a message contains only one. */
  take({ uid, type, data = {} }: Message): void {
    const batch = data['batch'] as unknown[] | undefined;
    if (type === Type.Call) {
      for (const call of (batch ?? [data]) as Call[]) void this.#answer(uid, call, !batch);
      return;
    }
    this.#results.set(uid, (this.#results.get(uid) ?? 0) + 1);
    for (const { id, result } of (batch ?? [data]) as Result[]) {
      const call = this.#waiting.get(id);
      call?.resolve((batch ? CURRENT : OLD).decode(call.name, result));
    }
  }

  #send(uid: string, call: Call): void {
    if (!this.#peers.isCurrent(uid)) return void this.#wire.send({ type: Type.Call, data: call }, uid);
    append(this.#unsentCalls, uid, call);
    this.#gatheringCalls.sendWithOthers();
  }

  #sendCalls(): void {
    for (const [uid, calls] of this.#unsentCalls)
      for (const batch of inBatches(calls)) this.#wire.send({ type: Type.Call, data: { batch } }, uid);
    this.#unsentCalls.clear();
  }

  async #answer(uid: string, call: Call, isOld: boolean): Promise<void> {
    const { id, name } = call;
    const result = await this.#serve(uid, call);
    if (isOld) return this.#sendInTurn(uid, () => ({ id, result: OLD.encode(name, result) }));
    append(this.#unsentResults, uid, { id, name, result });
    this.#gatheringResults.sendSoon();
  }

  #sendResults(): void {
    const encode = ({ id, name, result }: Result) => ({ id, result: CURRENT.encode(name, result) });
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

function bestOf<Refusal>(refusals: Refusal[]): Refusal | 'later' | 'unknown' {
  if (refusals.length === 0 || refusals.some((refusal) => refusal === 'later')) return 'later';
  return refusals.find((refusal) => refusal !== 'unknown') ?? 'unknown';
}

function append<Item>(lists: Map<string, Item[]>, key: string, item: Item): void {
  if (!lists.get(key)?.push(item)) lists.set(key, [item]);
}
