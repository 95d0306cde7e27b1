// A handler of `connection` that waits, as for a database, and then joins a room.

export const LATE_ROOM = 'late';
/** A little less than the time for which the adapter watches the promise of a handler. */
const WATCHED_MS = 9_000;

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

  finish() {
    this.#continue();
    return this.#joined;
  }
}
