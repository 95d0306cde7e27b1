// The messages between dynamic servers and their keepers. Static servers ignore them.

import type { Room, Session } from 'socket.io-adapter';
import type { KnownSession } from '../sessions.js';
import type { Extent, KeptEvent } from './archive.js';
import type { Cut, Mark } from './offsets.js';
import { ROOMS } from './routes.js';

/** Types of messages. */
export const BASE = 104;
export const CALL = 105;
export const RESULT = 106;

/** The channel for sessions and bases. The keepers' pattern matches it, and no room has an empty name there. */
export const TO_KEEPERS = ROOMS;

export interface Missed {
  frames: string[];
  /** Ids of events that the client has then, and that may still arrive at its new server. */
  known: string[];
}

/** A part of a keeper's state. Times are relative to the moment of the copy, because clocks differ. */
export type Item = { event: KeptEvent } | { known: KnownSession } | { id: string; base: Mark };

/** The requests to a keeper. After `later`, another attempt may succeed; after `unknown`, only another keeper can help. */
export interface Service {
  session(request: { pid: string }): Promise<Session | Refusal>;
  /** The events after a client's offset or place, up to the mark of its new server. */
  missed(request: { offset: string; until: Mark; rooms: Room[] }): Promise<Missed | Refusal>;
  /** A page of the state for a new keeper, which receives all messages after `since` itself. */
  page(request: { since: Cut; index: number }, uid: string): Promise<{ extent: Extent; items: Item[]; isLast: boolean } | Refusal>;
}

export type Refusal = 'later' | 'unknown';
export type RequestOf<Name extends keyof Service> = Parameters<Service[Name]>[0];
export type ResultOf<Name extends keyof Service> = Awaited<ReturnType<Service[Name]>> | Refusal;
