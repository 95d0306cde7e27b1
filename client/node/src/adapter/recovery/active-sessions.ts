// Nothing announces a change of `socket.data`. This compares the data of those sockets that the application has recently used.

import { setTimeout as pause } from 'node:timers/promises';
import { RUNNING_MS_MAX } from './handlers.js';
import type { OwnSession } from './own-session.js';
import { onUseOfData } from './socket-data.js';

/** The pause between two rounds. It leaves time to store a change within a second. */
const ROUND_MS = 700;
/** `socket.data.role = await load()` uses the data before it waits, so a socket stays active for as long as a handler can run. */
const ACTIVE_ROUNDS = Math.ceil(RUNNING_MS_MAX / ROUND_MS);
/** Comparing gets this share of the time, after a first slice. Many large objects then delay their own storing, and not the server. */
const SHARE = 0.1;
const SLICE_MS = 10;

/** The time until which the work so far has used up that share. All namespaces of the process have one. */
let usedUntilMs = 0;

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
    for (const [session, lastRound] of this.#active) {
      if (lastRound <= this.#round) this.#active.delete(session);
      if (charge(() => this.#compare(session)) < SLICE_MS / SHARE) continue;
      await pause(charge(this.#store), undefined, { ref: false });
    }
    charge(this.#store);
  }
}

/** Does some work, and returns for how long the share is used up. One piece costs at most a round, because the whole process may have stalled. */
function charge(work: () => void): number {
  const startMs = performance.now();
  work();
  const endMs = performance.now();
  usedUntilMs = Math.max(usedUntilMs, startMs) + Math.min((endMs - startMs) / SHARE, ROUND_MS);
  return usedUntilMs - endMs;
}
