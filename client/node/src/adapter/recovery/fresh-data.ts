// The middleware of a recovered socket gets the restored `socket.data`, which names the previous user. Only what it has written itself, even
// with the same value, says who the user is now.

import type { Socket } from '../socket-io.js';
import { isPlain } from './login.js';

type Fields = Record<PropertyKey, unknown>;

export class FreshData {
  readonly #socket: Socket;
  readonly #restored: unknown;
  /** What the middleware gets. */
  readonly #given: unknown;
  readonly #read = new Set<PropertyKey>();
  readonly #written = new Set<PropertyKey>();
  /** The data after the middleware. */
  #all: unknown;

  /** Called before the middleware. */
  constructor(socket: Socket) {
    const { data } = (this.#socket = socket);
    const traps: ProxyHandler<Fields> = {
      get: (fields, name) => this.#read.add(name) && fields[name],
      set: (fields, name, value) => this.#written.add(name) && Reflect.set(fields, name, value),
    };
    this.#restored = data;
    // The methods of a class may not work on a proxy.
    socket.data = this.#given = isObject(data) && isPlain(data) ? new Proxy(data, traps) : data;
  }

  /** Called after the middleware. Until `end`, the socket has only the fresh fields. */
  show(): void {
    const { data } = this.#socket;
    const isReplaced = data !== this.#given;
    const isFresh = ([name, value]: [string, unknown]) => this.#written.has(name) || (isReplaced && !this.#mayBeCopy(name, value));
    this.#all = isReplaced ? data : this.#restored;
    this.#socket.data = Object.fromEntries(Object.entries(this.#all ?? {}).filter(isFresh));
  }

  /** Keeps what was stored since `show`. */
  end(): void {
    if (isObject(this.#all)) for (const [name, value] of Object.entries(this.#socket.data ?? {})) Reflect.set(this.#all, name, value);
    this.#socket.data = this.#all;
  }

  /** As after `socket.data = { ...socket.data, language }`. */
  #mayBeCopy(name: string, value: unknown): boolean {
    return (this.#read.has(name) || this.#given === this.#restored) && Object(this.#restored)[name] === value;
  }
}

function isObject(value: unknown): value is Fields {
  return typeof value === 'object' && value !== null;
}
