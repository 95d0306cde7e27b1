// The requests between servers with recovery.

import type { Room } from 'socket.io-adapter';
import type { UnrecoveredReason } from '../../unrecovered.js';
import type { CoverageData } from './coverage.js';
import type { Entry, MissedEvent } from './entry.js';
import type { History } from './history.js';
import type { Known } from './known-events.js';
import type { Base } from './offsets.js';
import type { Position } from './position.js';
import type { StoredSession } from './session.js';
import type { Claim, Holder, KnownSession } from './sessions.js';

export interface Missed {
  events: MissedEvent[];
  /** The user's rooms after all commands. */
  rooms: Room[];
  /** What another replay needs if the client does not get this one. */
  history: History;
  known: Known;
}

/** A part of a keeper's state. Times are relative to the moment of the copy, because clocks differ. */
export type Item = { event: Entry } | { known: KnownSession } | { id: string; base: Base };

export interface Page {
  coverage: CoverageData;
  items: Item[];
  isLast: boolean;
}

export interface KeeperService {
  /** Reserves a session for the asking server, which must then reach the keeper's position. */
  claim(request: Claim, uid: string): Promise<{ session: StoredSession; position: Position } | Holder | Refusal>;
  /** The events after a client's offset, up to the position of its new server. */
  replay(request: { offset: string; rooms: Room[]; history: History; until: Position }, uid: string): Promise<Missed | Refusal>;
  /** A page of the state for a new keeper, which receives all messages after `since` itself. */
  page(request: { since: Position; index: number }, uid: string): Promise<Page | Refusal>;
}

export interface Service extends KeeperService {
  /** To any server: ends the socket of a session, and answers when the broker has the report of that. With `turn`, no later socket. */
  release(request: { pid: string; turn?: number }, uid: string): Promise<true>;
}

/** After `later`, another attempt may succeed. */
export type Refusal = 'later' | UnrecoveredReason;
export type RequestOf<Name extends keyof Service> = Parameters<Service[Name]>[0];
export type ResultOf<Name extends keyof Service> = Awaited<ReturnType<Service[Name]>> | Refusal;

const OF_ONE_KEEPER: readonly unknown[] = ['unknown', 'expired', 'archive', 'offset', 'backlog'] satisfies Refusal[];

/** Whether a result is a refusal after which another keeper can help. */
export function isOfOneKeeper(result: unknown): boolean {
  return OF_ONE_KEEPER.includes(result);
}
