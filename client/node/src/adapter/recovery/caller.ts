// Lets a warning point to the application's code.

/** The place in the application from which a function was called. */
export interface Caller {
  stack?: string;
}

export function callerOf(callee: (...args: never[]) => unknown): Caller {
  const caller = {};
  Error.captureStackTrace(caller, callee);
  return caller;
}
