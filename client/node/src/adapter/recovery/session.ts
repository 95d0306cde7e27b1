// A session as its server reports it to the keepers: whole, or as a change of the last report. Pure.

import type { Room, SocketId } from 'socket.io-adapter';
import type { UnrecoveredReason } from '../../unrecovered.js';
import { type History, type PastInterval, difference } from './history.js';
import type { Login } from './login.js';
import type { LongReplay } from './long-replay.js';

/** A session of the same connection in another namespace. */
export type Sibling = [namespace: string, pid: string];

export interface StoredSession {
  sid: SocketId;
  pid: string;
  /** If the user cannot recover, it is empty unless there are siblings and only few rooms. */
  rooms: Room[];
  data: unknown;
  /** After the end of the connection, and before it. A keeper of 0.4.0 takes a session with `siblings` for that of an absent user. */
  siblings?: Sibling[];
  liveSiblings?: Sibling[];
  /** About the user's last connection. */
  stay: {
    server: string;
    /** Grows with each recovery. Reports of two servers can arrive in either order. */
    turn: number;
    /** A `History` in JSON, which needs less memory. Empty if the user cannot recover. */
    history: string;
    /** Why the history is empty. The next fields are then absent. */
    failure?: UnrecoveredReason;
    /** The number of this report in its turn. */
    report?: number;
    login?: Login;
    replay?: LongReplay;
    /** A handler of `connection` has returned no promise, so nobody knows when it has finished. */
    mayBeUnfinished?: true;
    /** What `data` lacks: see `snapshot.ts`. */
    extras?: string;
    /** Between this release and 0.4.0, which has no `extras`: the data had a Map or a Set. Only `server` has their contents. */
    lacksData?: true;
  };
}

export interface Change extends Omit<History, 'past'> {
  pid: string;
  turn: number;
  report: number;
  /** Each was joined or left. */
  rooms: Room[];
  /** Only if it has changed. */
  data?: [unknown];
  /** The new ones. */
  siblings?: Sibling[];
  /** How many of the last past intervals remain, what is appended to `changed` of the last one, and the new ones. */
  past: { kept: number; changed: Room[]; added: PastInterval[] };
}

export interface SessionNews {
  /** The sender holds no sessions but those in this and the next messages. */
  isAll?: boolean;
  live?: StoredSession[];
  changes?: Change[];
  /** Sessions of users who are away. */
  ended?: StoredSession[];
  /** Private ids of the sessions whose handler of `connection` may still be at work at the sender, and of those for which that is over. */
  starting?: string[];
  started?: string[];
  /** Private ids of sessions that have ended for good, and why. By default, they were disconnected on purpose. */
  gone?: string[];
  reason?: UnrecoveredReason;
  /** The client of a server that ends the sockets of `gone` by itself. */
  closer?: string;
}

export function siblingsOf({ siblings, liveSiblings }: StoredSession): Sibling[] {
  return siblings ?? liveSiblings ?? [];
}

/** False for a session of 0.2.0 or older. */
export function isReadable({ stay }: Partial<StoredSession>): boolean {
  return (stay?.login ?? stay?.failure) !== undefined;
}

/** If a change is missing, the result cannot be recovered. */
export function withChanges(session: StoredSession, changes: readonly Change[]): StoredSession {
  const { stay } = session;
  if (stay.history === '') return session;
  const added = changes.flatMap(({ siblings = [] }) => siblings);
  if (added.length > 0) session = { ...session, liveSiblings: [...new Map([...siblingsOf(session), ...added])] };
  let history = JSON.parse(stay.history) as History;
  let report = stay.report!;
  let data = session.data;
  const toggled: Room[][] = [];
  for (const change of [...changes].sort((a, b) => a.report - b.report)) {
    if (change.report <= report) continue;
    if (change.report > (report += 1)) return { ...session, stay: { ...stay, history: '', failure: 'gap' } };
    const kept = history.past.slice(history.past.length - change.past.kept);
    for (const room of change.past.changed) kept.at(-1)!.changed.push(room);
    history = { start: change.start, past: [...kept, ...structuredClone(change.past.added)], open: change.open };
    toggled.push(change.rooms);
    if (change.data) [data] = change.data;
  }
  return {
    ...session,
    rooms: difference(session.rooms, toggled.flat()),
    data,
    stay: { ...stay, report, history: JSON.stringify(history) },
  };
}
