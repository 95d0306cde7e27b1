// A closing server passes the sessions of each namespace to another server. There can be thousands of namespaces, so no fixed time limit
// fits. They take turns, and the limit begins again with each success.

import { resultWithin } from './deadline.js';

const TOGETHER = 32;

const ofServers = new WeakMap<object, Handovers>();

export class Handovers {
  /** The namespaces with new sessions that would end with this server, because their handlers may still be at work. */
  readonly starting = new Set<object>();
  #running = 0;
  readonly #waiting: (() => void)[] = [];
  #succeededAt = -Infinity;

  static of(server: object): Handovers {
    if (!ofServers.has(server)) ofServers.set(server, new Handovers());
    return ofServers.get(server)!;
  }

  /** `handOver` says whether it has found a successor. */
  async run(handOver: () => Promise<boolean>): Promise<void> {
    if (this.#running++ >= TOGETHER) await new Promise<void>((resolve) => this.#waiting.push(resolve));
    // The client reports a failure.
    if (await handOver().catch(() => false)) this.#succeededAt = performance.now();
    this.#running -= 1;
    this.#waiting.shift()?.();
  }

  /** Waits for the promise, or until no handover has succeeded for this time. */
  async waitFor(promise: Promise<unknown>, idleMsMax: number): Promise<void> {
    const done = promise.then(() => true);
    for (let waitMs = idleMsMax; waitMs > 0; waitMs = this.#succeededAt + idleMsMax - performance.now())
      if (await resultWithin(waitMs, done)) return;
  }
}
