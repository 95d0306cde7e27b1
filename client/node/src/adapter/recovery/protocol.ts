// The requests between servers with recovery.

import type { Room } from 'socket.io-adapter';
import type { Entry } from './entry.js';
import type { ExtentData } from './extent.js';
import type { History } from './history.js';
import type { Known } from './known-events.js';
import type { Base } from './offsets.js';
import type { Position } from './position.js';
import type { Claim, Holder, KnownSession, Session } from './sessions.js';

export interface Missed {
  frames: string[];
  /** The user's rooms after all commands. */
  rooms: Room[];
  /** What another replay needs if the client does not get this one. */
  history: History;
  known: Known;
}

/** A part of a keeper's state. Times are relative to the moment of the copy, because clocks differ. */
export type Item = { event: Entry } | { known: KnownSession } | { id: string; base: Base };

export interface KeeperService {
  /** Reserves a session for the asking server, which must then reach the keeper's position. */
  claim(request: Claim, uid: string): Promise<{ session: Session; position: Position } | Holder | Refusal>;
  /** The events after a client's offset, up to the position of its new server. */
  replay(request: { offset: string; rooms: Room[]; history: History; until: Position }, uid: string): Promise<Missed | Refusal>;
  /** A page of the state for a new keeper, which receives all messages after `since` itself. */
  page(request: { since: Position; index: number }, uid: string): Promise<{ extent: ExtentData; items: Item[]; isLast: boolean } | Refusal>;
}

export interface Service extends KeeperService {
  /** To any server: ends the socket of a session, and answers when the broker has the report of that. With `turn`, no later socket. */
  release(request: { pid: string; turn?: number }, uid: string): Promise<true>;
}

/** After `later`, another attempt may succeed; after `unknown`, only another keeper can help; `ended` is final. */
export type Refusal = 'later' | 'unknown' | 'ended';
export type RequestOf<Name extends keyof Service> = Parameters<Service[Name]>[0];
export type ResultOf<Name extends keyof Service> = Awaited<ReturnType<Service[Name]>> | Refusal;
