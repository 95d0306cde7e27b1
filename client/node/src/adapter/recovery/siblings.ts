// The sessions of one connection in its namespaces. `disconnectSockets(true)` in one of them closes the connection, and so ends them all.

import type { UnrecoveredReason } from '../../unrecovered.js';
import { Type } from '../messages.js';
import type { Connection } from '../socket-io.js';
import type { Wire } from '../wire.js';
import { inBatches } from './batches.js';
import type { Sibling } from './session.js';

/** Each whole report lists them, and a client can choose how many namespaces it opens. */
const SIBLINGS_MAX = 32;
const SIBLINGS = Symbol('siblings');

export class Siblings {
  /** By namespace. A session that has not returned yet has no listener. */
  readonly #all = new Map<string, { pid: string; onSibling?: (sibling: Sibling) => void }>();

  static of(connection: Connection & { [SIBLINGS]?: Siblings }): Siblings {
    return (connection[SIBLINGS] ??= new Siblings());
  }

  get areSeveral(): boolean {
    return this.#all.size > 1;
  }

  /** Returns false if there are too many. `onSibling` is called for each later session. */
  add([namespace, pid]: Sibling, onSibling?: (sibling: Sibling) => void): boolean {
    const known = this.#all.get(namespace);
    if (!known && this.#all.size === SIBLINGS_MAX) return false;
    this.#all.delete(namespace);
    if (known?.pid !== pid) for (const other of this.#all.values()) other.onSibling?.([namespace, pid]);
    this.#all.set(namespace, { pid, onSibling });
    return true;
  }

  /** Adds the sessions of the user's previous connection, which return one after the other. */
  expect(siblings: readonly Sibling[]): void {
    for (const sibling of siblings) if (!this.#all.has(sibling[0])) this.add(sibling);
  }

  delete(namespace: string): void {
    this.#all.delete(namespace);
  }

  endAll(wire: Wire): void {
    endSiblings(wire, this.besides('') ?? []);
    this.#all.clear();
  }

  /** Undefined if there is none. */
  besides(pid: string): Sibling[] | undefined {
    const others = [...this.#all].flatMap(([namespace, other]): Sibling[] => (other.pid === pid ? [] : [[namespace, other.pid]]));
    return others.length > 0 ? others : undefined;
  }
}

/** Tells the keepers of the other namespaces. `closer` is the client of a server that gets the command, too, and closes the connection. */
export function endSiblings(wire: Wire, siblings: readonly Sibling[], closer?: string, reason?: UnrecoveredReason): void {
  for (const [namespace, ofNamespace] of Map.groupBy(siblings, ([name]) => name))
    for (const gone of inBatches(ofNamespace.map(([, pid]) => pid)))
      wire.sendToNamespace(namespace, { type: Type.Sessions, data: { gone, closer, reason } });
}
