// A recovered socket has the restored `socket.data`, which names the previous user. Only what the middleware writes itself, even with the
// same value, says who the user is now.

import type { Socket } from '../socket-io.js';
import { isPlain } from './login.js';

type Fields = Record<string, unknown>;

export class FreshData {
  /** Whether the middleware has read a restored field, or may have. */
  wasOldRead = false;
  readonly #socket: Socket;
  /** What the middleware gets. */
  readonly #given: unknown;
  /** The restored fields that it has not written. */
  readonly #old: Map<string, unknown>;

  /** Called before the middleware. It gets a copy, because the user's old socket can still have the object. */
  constructor(socket: Socket, runsMiddleware: boolean) {
    const { data } = (this.#socket = socket);
    this.#old = new Map(Object.entries(data ?? {}));
    if (runsMiddleware && isObject(data) && isPlain(data) && !Array.isArray(data)) socket.data = this.#copy(data);
    else this.wasOldRead = runsMiddleware;
    this.#given = socket.data;
  }

  /** Called after the middleware. While `use` runs, the socket has only the fresh fields. What it stores there is kept. */
  async during<Result>(use: () => Promise<Result>): Promise<Result> {
    const socket = this.#socket;
    const { data } = socket;
    if (data !== this.#given) return use();
    const fields = Object.entries(data ?? {});
    socket.data = Object.fromEntries(fields.filter(([name]) => !this.#old.has(name)));
    const result = await use();
    if (isObject(data)) for (const [name, value] of fields.concat(Object.entries(socket.data ?? {}))) setField(data, name, value);
    socket.data = data;
    return result;
  }

  /** With accessors, because `structuredClone` refuses a proxy. */
  #copy(data: Fields): Fields {
    const copy = { ...data };
    for (const [name, restored] of this.#old) {
      let value = restored;
      const get = () => {
        this.wasOldRead ||= this.#old.has(name);
        return value;
      };
      const set = (next: unknown) => {
        this.#old.delete(name);
        value = next;
      };
      Object.defineProperty(copy, name, { get, set, enumerable: true, configurable: true });
    }
    return copy;
  }
}

/** Replaces an accessor, and leaves a frozen object as it is. */
function setField(fields: Fields, name: string, value: unknown): void {
  Reflect.defineProperty(fields, name, { value, writable: true, enumerable: true, configurable: true });
}

function isObject(value: unknown): value is Fields {
  return typeof value === 'object' && value !== null;
}
