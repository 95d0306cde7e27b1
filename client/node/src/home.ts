// Finds the home: the node at which all clients meet, so that their subscribers see one order.
// A node cannot name the home's address, because there may be only a load balancer. The client therefore connects until it is there.

import type { Connection } from './connection.js';
import type { Dialer } from './dialer.js';
import { CarillonError } from './error.js';

/** The connections of one search, for each node behind a load balancer. One that chooses among three at random hides the home in 1 of 130 searches. */
const CONNECTIONS_PER_NODE = 4;
/** A search takes at most this long, besides the time of three connections. That is enough to pass one dead host. */
const SEARCH_MS = 400;
/** A slower connection has waited for something else than distance, such as a silent DNS server. */
const CONNECTION_MS_MAX = 1_000;
/** A silent node is the last choice for this long, or until an election. It may still be the home, and fail only for this client. */
const DISTRUST_MS = 60_000;

export class Home {
  readonly #dialer: Dialer;
  #silent: { name: string; until: number } | undefined;

  constructor(dialer: Dialer) {
    this.#dialer = dialer;
  }

  /** Connects to the home. Otherwise, takes the node that is next in line, because it probably becomes the home. `present` is the last choice. */
  async connect(closed: AbortSignal, present?: Connection): Promise<Connection> {
    const began = performance.now();
    let best = await this.#dialer.connect(closed);
    if (!best.place) return best;
    const [{ nodes }, { servers }] = [best.place, this.#dialer];
    const connections = servers < nodes ? nodes * CONNECTIONS_PER_NODE : servers;
    const connectionMs = Math.min(Math.ceil(performance.now() - began), CONNECTION_MS_MAX);
    const signal = AbortSignal.any([closed, AbortSignal.timeout(SEARCH_MS + 2 * connectionMs)]);
    for (let [last, count] = [best, 1]; this.#rankOf(best, present) > 0 && !signal.aborted && count < connections; count += 1) {
      this.#dialer.failed(last.server);
      let next = await this.#dialer.connect(signal, false).catch(() => undefined);
      // A load balancer can lead to a node that has just ended.
      if (!next) continue;
      last = next;
      if (this.#rankOf(next, present) < this.#rankOf(best, present)) [best, next] = [next, best];
      next.close(new CarillonError('CLOSED', 'another node is nearer to the home'));
    }
    if (!closed.aborted) return best;
    const reason = new CarillonError('CLOSED', 'the client was closed');
    best.close(reason);
    throw reason;
  }

  isAt(connection: Connection): boolean {
    return this.#rankOf(connection) === 0;
  }

  /** The node of this connection is silent. */
  distrust({ place }: Connection): void {
    if (place) this.#silent = { name: place.name, until: performance.now() + DISTRUST_MS };
  }

  #rankOf({ place, hasEnded }: Connection, present?: Connection): number {
    if (!place || hasEnded || place.name === present?.place?.name) return Infinity;
    const isDistrusted = this.#silent?.name === place.name && performance.now() < this.#silent.until;
    return isDistrusted ? Infinity : place.rank;
  }
}
