// Why a user who returns to `carillon/adapter` gets a new session. RECOVERY.md says what to do about each reason.

export const REASONS = [
  'disconnected', // the client or the application has ended the session on purpose
  'rejected', // the middleware has rejected the user
  'auth', // the client is another person, or the session has no owner
  'expired', // the user was away for `maxDisconnectionDuration`
  'unknown', // no keeper has the session
  'unfinished', // the handler of `connection` may not have finished
  'changed', // the application has changed the old socket after its end
  'gap', // the user's server has missed messages
  'archive', // no keeper has all missed events
  'offset', // the client's offset does not say which events it has
  'backlog', // the missed events are too large for one message between servers
  'size', // the session is too large
  'data', // JSON cannot express `socket.data`
  'timeout', // no keeper has answered
] as const;

export type UnrecoveredReason = (typeof REASONS)[number];

/** A client has asked for its session, and does not get it. */
export interface Unrecovered {
  reason: UnrecoveredReason;
  namespace: string;
  /** The id of its new socket. */
  socketId: string;
}

type Counter = `unrecovered${Capitalize<UnrecoveredReason>}`;

/** One counter for each reason, such as `unrecoveredExpired`. */
export type UnrecoveredCounts = Record<Counter, number>;

export function counterOf(reason: UnrecoveredReason): Counter {
  return `unrecovered${reason[0]!.toUpperCase()}${reason.slice(1)}` as Counter;
}

export const NONE_UNRECOVERED = Object.fromEntries(REASONS.map((reason) => [counterOf(reason), 0])) as UnrecoveredCounts;
