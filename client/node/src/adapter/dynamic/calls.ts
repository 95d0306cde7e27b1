// Requests to one keeper, which can be this server.

import { resultWithin } from '../../deadline.js';
import { textOf } from '../../error.js';
import type { Message, Wire } from '../wire.js';
import { CALL, RESULT, type RequestOf, type ResultOf, type Service } from './protocol.js';

/** Timeout of a request. Repeating it sooner would only add to the load of a slow keeper. Requests to a dead one are abandoned. */
const CALL_MS_MAX = 8_000;

export class Calls {
  readonly #wire: Wire;
  readonly #waiting = new Map<number, { uid: string; resolve: (result: unknown) => void }>();
  #lastId = 0;

  constructor(wire: Wire) {
    this.#wire = wire;
  }

  async ask<Name extends keyof Service>(uid: string, name: Name, request: RequestOf<Name>): Promise<ResultOf<Name>> {
    const id = (this.#lastId += 1);
    this.#wire.send({ type: CALL, data: { id, name, request } }, uid);
    const result = await resultWithin(CALL_MS_MAX, new Promise((resolve) => this.#waiting.set(id, { uid, resolve })));
    this.#waiting.delete(id);
    return (result ?? 'later') as ResultOf<Name>;
  }

  /** Ends the requests to a server that cannot answer. */
  abandon(server: string): void {
    for (const { uid, resolve } of this.#waiting.values()) if (uid === server) resolve('later');
  }

  /** Handles requests and results. `service` is undefined unless this server is a keeper. */
  take({ uid, type, data = {} }: Message, service: Service | undefined): void {
    if (type === RESULT) this.#waiting.get(data['id'] as number)?.resolve(data['result']);
    else if (type === CALL) void this.#answer(uid, data, service);
  }

  async #answer(uid: string, { id, name, request }: Record<string, unknown>, service: Service | undefined): Promise<void> {
    let result: unknown = 'later';
    try {
      if (service && (name === 'session' || name === 'missed' || name === 'page')) result = await service[name](request as never, uid);
    } catch (error) {
      this.#wire.report('call', `a keeper cannot answer the request '${String(name)}', which the other server repeats: ${textOf(error)}`);
    }
    this.#wire.send({ type: RESULT, data: { id, result } }, uid);
  }
}
