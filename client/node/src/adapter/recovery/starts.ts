// The new sessions of this server whose handler of `connection` may still be at work, although they can be recovered. While this process
// runs, a late change ends such a session (`late-changes.ts`). If the process ends first, the keepers end the session (`sessions.ts`).

import { Handovers } from '../../handovers.js';
import type { OwnSession } from './own-session.js';
import type { SessionNews } from './session.js';

const CHECK_MS = 250;

export class Starts {
  readonly #report: (news: SessionNews) => void;
  readonly #handovers: Handovers;
  readonly #sessions = new Set<OwnSession>();
  #timer: NodeJS.Timeout | undefined;

  constructor(server: object, report: (news: SessionNews) => void) {
    this.#handovers = Handovers.of(server);
    this.#report = report;
  }

  get isEmpty(): boolean {
    return this.#sessions.size === 0;
  }

  /** Called for each whole report of a session that can be recovered. Returns whether the keepers must watch this server for it. */
  note(session: OwnSession): boolean {
    if (!session.mayBeStarting) return false;
    this.#sessions.add(session);
    this.#handovers.starting.add(this);
    this.#timer ??= setInterval(() => this.#check(), CHECK_MS).unref();
    return true;
  }

  /** For keepers that have lost the past. No whole report names a session whose user is away or has moved. */
  renew(): void {
    if (!this.isEmpty) this.#report({ starting: Array.from(this.#sessions, ({ socket }) => socket.pid!) });
  }

  /** Called when a session has ended for good. */
  delete(session: OwnSession): void {
    this.#sessions.delete(session);
  }

  close(): void {
    this.#check();
    this.#sessions.clear();
    this.#stop();
  }

  #check(): void {
    const started = [...this.#sessions].filter((session) => !session.mayBeStarting);
    for (const session of started) this.#sessions.delete(session);
    if (started.length > 0) this.#report({ started: started.map(({ socket }) => socket.pid!) });
    if (this.isEmpty) this.#stop();
  }

  #stop(): void {
    clearInterval(this.#timer);
    this.#timer = undefined;
    this.#handovers.starting.delete(this);
  }
}
