// Events that recovered users already have, and that may still arrive at this server: as a copy, or from a server without a broker. Pure.

import type { SocketId } from 'socket.io-adapter';
import { idOf } from './entry.js';

export interface Known {
  ids: string[];
  /** The client has the events of each sender up to this number. */
  senders: Record<string, number>;
}

export function isKnown({ ids, senders }: Known, sender: string, number: number | undefined): boolean {
  return number !== undefined && (number <= (senders[sender] ?? 0) || ids.includes(idOf(sender, number)));
}

/** The same question for many users at once. */
export class KnownEvents {
  readonly #byId = new Map<string, SocketId[]>();
  readonly #bySender = new Map<string, { highest: number; users: Map<SocketId, number> }>();

  get isEmpty(): boolean {
    return this.#byId.size + this.#bySender.size === 0;
  }

  add(sid: SocketId, { ids, senders }: Known): void {
    for (const id of ids) {
      if (!this.#byId.has(id)) this.#byId.set(id, []);
      this.#byId.get(id)!.push(sid);
    }
    for (const [sender, number] of Object.entries(senders)) {
      const { highest = 0, users = new Map<SocketId, number>() } = this.#bySender.get(sender) ?? {};
      this.#bySender.set(sender, { highest: Math.max(highest, number), users: users.set(sid, number) });
    }
  }

  whoHas(sender: string, number: number): SocketId[] {
    const { highest = 0, users = [] } = this.#bySender.get(sender) ?? {};
    const ahead = number > highest ? [] : [...users].flatMap(([sid, last]) => (number <= last ? [sid] : []));
    return ahead.concat(this.#byId.get(idOf(sender, number)) ?? []);
  }
}
