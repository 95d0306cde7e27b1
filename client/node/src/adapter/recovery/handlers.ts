// Whether the application's listeners of an event have finished, including what they await.

import { inspect, types } from 'node:util';
import type { Emitter } from '../socket-io.js';

/** A listener that runs for longer is taken for a loop, which lasts as long as its socket. */
export const RUNNING_MS_MAX = 10_000;

export class Handlers {
  /** A listener has returned no promise, and may have begun something that cannot be watched. */
  areOpaque = false;
  #pending = 0;
  #startMs = 0;
  #hasFailed = false;

  /** A listener that has failed has not finished its work either. */
  get state(): 'running' | 'failed' | 'finished' {
    if (this.#hasFailed) return 'failed';
    return this.#isRunning ? 'running' : 'finished';
  }

  get #isRunning(): boolean {
    return this.#pending > 0 && performance.now() - this.#startMs < RUNNING_MS_MAX;
  }

  /** Whether a listener may be at work although the state is `finished`. `endMs` is the end of the socket, which ends a loop. */
  mayRun(endMs = Infinity): boolean {
    return (this.#pending > 0 || this.areOpaque) && performance.now() - (this.#pending > 0 ? endMs : this.#startMs) < RUNNING_MS_MAX;
  }

  /** As `EventEmitter.emit`, which drops the results. */
  emit(emitter: Emitter, event: string, args: unknown[]): boolean {
    const listeners = emitter.rawListeners(event);
    this.#startMs = performance.now();
    // Stays true if a listener throws.
    this.#hasFailed = true;
    for (const listener of listeners) {
      const result: unknown = listener.apply(emitter, args);
      if (types.isPromise(result)) this.#watch(result, types.isAsyncFunction(listener));
      else this.areOpaque = true;
    }
    this.#hasFailed = false;
    return listeners.length > 0;
  }

  /** To watch a promise is to handle its rejection, so this passes the error on. `isOwn`: nobody else can have the promise. */
  #watch(promise: Promise<unknown>, isOwn: boolean): void {
    this.#pending += 1;
    void promise.then(
      () => (this.#pending -= 1),
      (error: unknown) => {
        this.#hasFailed ||= this.#isRunning;
        this.#pending -= 1;
        if (isOwn || process.listenerCount('unhandledRejection') > 0) throw error;
        // The application may have caught it, and its process must not end then.
        process.emitWarning('a handler of connection has failed', { detail: inspect(error) });
      },
    );
  }
}

/** Runs the listeners of Socket.IO's own events through the `Handlers` that `choose` returns for their first argument, if any. */
export function watchListeners(emitter: Emitter, choose: (first: unknown) => Handlers | undefined): void {
  const emit = emitter.emitReserved;
  emitter.emitReserved = (event, ...args) => choose(args[0])?.emit(emitter, event, args) ?? emit.call(emitter, event, ...args);
}
