// Whether the application's listeners of an event have finished, including what they await.

import { inspect, types } from 'node:util';
import type { Emitter } from '../socket-io.js';

/** A listener that runs for longer is taken for a loop, which lasts as long as its socket. */
export const RUNNING_MS_MAX = 10_000;

export class Handlers {
  /** A listener has returned no promise, and may have begun something that cannot be watched. */
  areOpaque = false;
  #promises: Promise<unknown>[] = [];
  #startMs = 0;
  /** Stays true if a listener throws. */
  #isCalling = false;

  /** A listener that has failed has not finished its work either. */
  get state(): 'running' | 'failed' | 'finished' {
    if (this.#isCalling) return 'failed';
    if (this.#promises.length === 0) return 'finished';
    const states = this.#promises.map(stateOf);
    if (states.includes('rejected')) return 'failed';
    if (states.includes('pending') && performance.now() - this.#startMs < RUNNING_MS_MAX) return 'running';
    this.#promises = [];
    return 'finished';
  }

  /** As `EventEmitter.emit`, which drops the results. */
  emit(emitter: Emitter, event: string, args: unknown[]): boolean {
    const listeners = emitter.rawListeners(event);
    this.#startMs = performance.now();
    this.#isCalling = true;
    for (const listener of listeners) {
      const result: unknown = listener.apply(emitter, args);
      if (types.isPromise(result)) this.#promises.push(result);
      else this.areOpaque = true;
    }
    this.#isCalling = false;
    return listeners.length > 0;
  }
}

/** Runs the listeners of Socket.IO's own events through the `Handlers` that `choose` returns for their first argument, if any. */
export function watchListeners(emitter: Emitter, choose: (first: unknown) => Handlers | undefined): void {
  const emit = emitter.emitReserved;
  emitter.emitReserved = (event, ...args) => choose(args[0])?.emit(emitter, event, args) ?? emit.call(emitter, event, ...args);
}

/** With `then`, a rejection would count as handled, and the application would never hear of it. */
function stateOf(promise: Promise<unknown>): string | undefined {
  return /^[^{]*\{\s*<(pending|rejected)>/.exec(inspect(promise, { depth: 0, colors: false, customInspect: false }))?.[1];
}
