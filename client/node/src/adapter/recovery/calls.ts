// Requests to one server, which can be this one.

import { setImmediate as nextTurn } from 'node:timers/promises';
import { resultWithin } from '../../deadline.js';
import { textOf } from '../../error.js';
import { type Message, Type } from '../messages.js';
import type { Wire } from '../wire.js';
import type { KeeperService, RequestOf, ResultOf, Service } from './protocol.js';

/** Timeout of a request. Repeating it sooner would only add to the load of a slow keeper. Requests to a dead one are abandoned. */
const CALL_MS_MAX = 8_000;
/** The next keeper is asked, too, if one has answered nothing for this time. */
const PATIENCE_MS = 100;
/** How long a slow keeper can still correct the refusal of another one. */
const CORRECTION_MS_MAX = 1_000;
/** After this much of replays, the next one waits until the broker has them. Many at once would fill the client's queue. */
const REPLAY_BYTES = 1024 * 1024;

export interface Services {
  /** Undefined unless this server is a keeper. */
  keeper(): KeeperService | undefined;
  release: Service['release'];
}

export class Calls {
  readonly #wire: Wire;
  readonly #services: Services;
  readonly #waiting = new Map<number, { uid: string; resolve: (result: unknown) => void }>();
  /** The number of results from each server. */
  readonly #results = new Map<string, number>();
  #lastId = 0;
  #replays = Promise.resolve();
  #replayBytes = 0;

  constructor(wire: Wire, services: Services) {
    this.#wire = wire;
    this.#services = services;
  }

  async ask<Name extends keyof Service>(uid: string, name: Name, request: RequestOf<Name>): Promise<ResultOf<Name>> {
    const id = (this.#lastId += 1);
    const answer = new Promise((resolve) => {
      this.#waiting.set(id, { uid, resolve });
      if (uid === this.#wire.uid) void this.#serve(uid, name, request).then(resolve);
      else this.#wire.send({ type: Type.Call, data: { id, name, request } }, uid);
    });
    const result = await resultWithin(CALL_MS_MAX, answer);
    this.#waiting.delete(id);
    return (result ?? 'later') as ResultOf<Name>;
  }

  /** Asks keepers in turn, and returns the first useful answer. `doubt` is called for a slow one. */
  async askAny<Name extends keyof KeeperService>(
    uids: readonly string[],
    name: Name,
    request: RequestOf<Name>,
    doubt: () => void,
  ): Promise<ResultOf<Name>> {
    const [results, open] = [[] as ResultOf<Name>[], new Set<Promise<unknown>>()];
    for (let next = 0; next < uids.length || open.size > 0; next += 1) {
      if (next < uids.length) {
        const call: Promise<unknown> = this.ask(uids[next]!, name, request).then((result) => open.delete(call) && results.push(result));
        open.add(call);
      }
      const waitMs = next < uids.length ? PATIENCE_MS : results.length > 0 ? CORRECTION_MS_MAX : CALL_MS_MAX;
      const isAnswered = await this.#whileAnswering(uids[next], waitMs, Promise.race(open));
      const useful = results.find((result) => result !== 'later' && result !== 'unknown');
      if (useful) return useful;
      if (isAnswered) continue;
      doubt();
      if (next >= uids.length) break;
    }
    return results.length === 0 || results.includes('later') ? 'later' : 'unknown';
  }

  /** As `resultWithin`, but a server that answers other requests gets more time: asking a second one would double the load. */
  async #whileAnswering(uid = '', waitMs: number, promise: Promise<unknown>): Promise<unknown> {
    for (;;) {
      const results = this.#results.get(uid);
      const result = await resultWithin(waitMs, promise);
      // This server may have been too busy to read.
      if (!result) await nextTurn();
      if (result || this.#results.get(uid) === results) return result;
    }
  }

  /** Ends the requests to a server that cannot answer, or all requests. */
  abandon(server?: string): void {
    if (server) this.#results.delete(server);
    for (const { uid, resolve } of this.#waiting.values()) if (uid === (server ?? uid)) resolve('later');
  }

  /** Handles a request or a result. */
  async take({ uid, type, data: { id, name, request, result } = {} }: Message): Promise<void> {
    if (type === Type.Result) {
      this.#results.set(uid, (this.#results.get(uid) ?? 0) + 1);
      return this.#waiting.get(id as number)?.resolve(result);
    }
    const end = performance.now() + CALL_MS_MAX;
    const own = await this.#serve(uid, name, request);
    const send = (what: unknown) => this.#wire.send({ type: Type.Result, data: { id, result: what } }, uid);
    if (name !== 'replay') return void (send(own) ?? send('unknown'));
    this.#replays = this.#replays.then(async () => {
      if (performance.now() < end) this.#replayBytes += send(own)?.frame.length ?? 0;
      if (this.#replayBytes < REPLAY_BYTES) return;
      this.#replayBytes = 0;
      await this.#wire.sent;
    });
  }

  async #serve(uid: string, name: unknown, request: unknown): Promise<unknown> {
    try {
      if (name === 'release') return await this.#services.release(request as never, uid);
      if (name === 'claim' || name === 'replay' || name === 'page') return await this.#services.keeper()?.[name](request as never, uid);
    } catch (error) {
      this.#wire.report('call', `this server cannot answer the request '${String(name)}' for a recovery: ${textOf(error)}`);
    }
    return 'later';
  }
}
