// The warning about a late change of a socket. It appears once for a server, because it would be the same for every user.

import type { Namespace } from './socket-io.js';

const warned = new WeakSet<object>();

/** The place in the application from which a function was called. */
export interface Caller {
  stack?: string;
}

export function warnOnce({ server }: Pick<Namespace, 'server'>, message: string, caller?: Caller): void {
  if (warned.has(server)) return;
  warned.add(server);
  // The first line of a stack is the name of its error.
  process.emitWarning(message, { code: 'CARILLON_LATE_CHANGE', detail: caller?.stack?.replace(/^.*\n/, '') });
}

export function callerOf(callee: (...args: never[]) => unknown): Caller {
  const caller = {};
  Error.captureStackTrace(caller, callee);
  return caller;
}
