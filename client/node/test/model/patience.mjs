// Waits with a time limit. Only a failing program reaches the limit.

import { setTimeout as pause } from 'node:timers/promises';
import { Fault } from './fault.mjs';

/** A server that is killed while it changes its broker node counts for 50 s, and requests wait for it. */
export const PATIENCE_MS = 70_000;
const POLL_MS = 2;

export class Patience {
  #msMax;
  #failure;

  constructor(msMax) {
    this.#msMax = msMax;
  }

  /** Fails all waits, also later ones. For faults that a listener finds. */
  fail(error) {
    this.#failure ??= error;
  }

  /** `details` is a text, or a function that returns one. */
  async until(kind, details, probe) {
    for (const deadline = performance.now() + this.#msMax; ; await pause(POLL_MS)) {
      if (this.#failure) throw this.#failure;
      if (await probe()) return;
      if (performance.now() > deadline) throw new Fault(kind, typeof details === 'function' ? details() : details);
    }
  }

  async within(what, promise) {
    let isDone = false;
    const watched = promise.finally(() => (isDone = true));
    await Promise.race([watched, this.until('stuck', what, () => isDone)]);
    return watched;
  }
}
