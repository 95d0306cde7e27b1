// Signals between the command `carillon` and its child processes.

import { constants } from 'node:os';

/** A supervisor signals only the parent. */
export const FORWARDED_SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

/** The code that a shell reports for a process. */
export function exitCode(code: number | null, signal: NodeJS.Signals | null): number {
  return signal ? 128 + constants.signals[signal] : (code ?? 1);
}
