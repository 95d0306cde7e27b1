// Whether a node still works. It reports once a second, also while a command blocks (docs/RESUME.md of Carillon).

export const SILENCE_MS = 2_000;
/** If this process was idle for less between two reports, both may be older than its last command. */
const IDLE_MS_MIN = 250;

export class Vitals {
  /** The node has announced that it stops. */
  isLeaving = false;
  /** The node has said that another one is the home, and the client has not looked for that yet. */
  isAway = false;
  /** Called when the client should look for another node, and at the end. */
  onNews: () => void = () => {};

  #isQuiet = false;
  /** The bytes that the node had when it waited for more, and the idle time of this process then. */
  #behind: { bytes: number; idleMs: number } | undefined;
  #isStuck = false;
  readonly #timer = setTimeout(() => {
    this.#isQuiet = true;
    // Reads waiting packets first: this process may have been busy itself.
    setImmediate(() => this.#isQuiet && this.onNews());
  }, SILENCE_MS).unref();

  /** Whether one of the two directions has stopped. */
  get isSilent(): boolean {
    return this.#isQuiet || this.#isStuck;
  }

  get isFailing(): boolean {
    return this.isSilent || this.isLeaving;
  }

  heard(): void {
    this.#isQuiet = false;
    this.#timer.refresh();
  }

  /** `bytes` is what the node has read, if it waits for more. With a wrong MTU, large packets vanish. */
  reported(bytes: number | undefined, sentBytes: number): void {
    const idleMs = performance.nodeTiming.idleTime;
    if (bytes === undefined || bytes >= sentBytes) this.#behind = undefined;
    else if (bytes !== this.#behind?.bytes) this.#behind = { bytes, idleMs };
    this.#isStuck = this.#behind !== undefined && idleMs - this.#behind.idleMs >= IDLE_MS_MIN;
    if (this.#isStuck) this.onNews();
  }

  leaves(): void {
    this.isLeaving = true;
    this.onNews();
  }

  remindsOfHome(): void {
    this.isAway = true;
    this.onNews();
  }

  /** The connection has ended. */
  stop(): void {
    clearTimeout(this.#timer);
    this.onNews();
  }
}
