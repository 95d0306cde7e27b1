// Nothing announces a change of `socket.data`. This compares the data of those sockets that the application has recently used.

import { setTimeout as pause } from 'node:timers/promises';
import { RUNNING_MS_MAX } from './handlers.js';
import type { OwnSession } from './own-session.js';
import { onUseOfData } from './socket-data.js';

/** The pause between two rounds. It leaves time to store a change within a second. */
const ROUND_MS = 700;
/** `socket.data.role = await load()` uses the data before it waits, so a socket stays active for as long as a handler can run. */
const ACTIVE_ROUNDS = Math.ceil(RUNNING_MS_MAX / ROUND_MS);
/** After this much work, a round rests nine times as long. Many large objects then delay their own storing, and not the server. */
const SLICE_MS = 10;
const REST_FACTOR = 9;

export class ActiveSessions {
  readonly #compare: (session: OwnSession) => void;
  readonly #store: () => void;
  /** With the last round for each. */
  readonly #active = new Map<OwnSession, number>();
  #round = 0;
  #isRunning = false;

  /** `store` reports what `compare` has found. */
  constructor(compare: (session: OwnSession) => void, store: () => void) {
    this.#compare = compare;
    this.#store = store;
  }

  watch(session: OwnSession): void {
    const { socket } = session;
    onUseOfData(socket, () => this.#activate(session));
    // A listener can have the object from earlier.
    socket.use((_event, next) => {
      this.#activate(session);
      next();
    });
  }

  delete(session: OwnSession): void {
    this.#active.delete(session);
  }

  #activate(session: OwnSession): void {
    if (session.isDisconnecting) return;
    this.#active.set(session, this.#round + ACTIVE_ROUNDS);
    if (!this.#isRunning) void this.#run();
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    while (this.#active.size > 0) {
      await pause(ROUND_MS, undefined, { ref: false });
      this.#round += 1;
      await this.#compareAll();
    }
    this.#isRunning = false;
  }

  async #compareAll(): Promise<void> {
    let startMs = performance.now();
    for (const [session, lastRound] of this.#active) {
      if (lastRound <= this.#round) this.#active.delete(session);
      this.#compare(session);
      if (performance.now() - startMs < SLICE_MS) continue;
      this.#store();
      await pause(REST_FACTOR * Math.min(performance.now() - startMs, ROUND_MS), undefined, { ref: false });
      startMs = performance.now();
    }
    this.#store();
  }
}
