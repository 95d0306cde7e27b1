// A handler of `connection` that waits, as for a database, and then joins a room.

import { setTimeout as pause } from 'node:timers/promises';

export const LATE_ROOM = 'late';
/** A little less than the time for which the adapter watches the promise of a handler. */
const WATCHED_MS = 9_000;
/** A server that stops before the first of these ages takes a handler without a promise for unfinished, and after the second one for finished. */
const YOUNG_MS = 6_000;
const OLD_MS = 11_000;

export class Handler {
  #startMs = performance.now();
  #continue;
  #joined;

  constructor(socket, returnsPromise) {
    this.socket = socket;
    this.#joined = new Promise((resolve) => (this.#continue = resolve)).then(() => socket.join(LATE_ROOM));
    this.result = returnsPromise ? this.#joined : undefined;
  }

  /** Whether the adapter can know that the handler is waiting. */
  get isVisible() {
    return this.result !== undefined && performance.now() - this.#startMs < WATCHED_MS;
  }

  /** Waits until that is clear. */
  async isYoung() {
    const ageMs = performance.now() - this.#startMs;
    if (ageMs >= YOUNG_MS) await pause(Math.max(0, OLD_MS - ageMs));
    return ageMs < YOUNG_MS;
  }

  finish() {
    this.#continue();
    return this.#joined;
  }
}
