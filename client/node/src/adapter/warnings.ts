// Warnings about the application's code. Each appears once for a server, because it would be the same for every user.

import type { Namespace } from './socket-io.js';

type Code = 'CARILLON_LATE_CHANGE';

const warned = new WeakMap<object, Set<Code>>();

/** The place in the application from which a function was called. */
export interface Caller {
  stack?: string;
}

export function warnOnce({ server }: Pick<Namespace, 'server'>, code: Code, message: string, caller?: Caller): void {
  const codes = warned.get(server) ?? new Set();
  if (codes.has(code)) return;
  warned.set(server, codes.add(code));
  // The first line of a stack is the name of its error.
  process.emitWarning(message, { code, detail: caller?.stack?.replace(/^.*\n/, '') });
}

export function callerOf(callee: (...args: never[]) => unknown): Caller {
  const caller = {};
  Error.captureStackTrace(caller, callee);
  return caller;
}
