// A client leaves a silent or draining node only when another one has answered. If all nodes stall, nothing is sent twice.

import { setTimeout as pause } from 'node:timers/promises';
import type { Connection } from './connection.js';
import { resultWithin } from './deadline.js';
import { type Dialer, backoffMs } from './dialer.js';
import { CarillonError } from './error.js';
import type { Settings } from './options.js';
import { SILENCE_MS } from './vitals.js';

/** Replaces a connection when its node fails. Resolves with undefined if it ends by itself, or does not lead to a node. */
export async function successorOf(present: Connection, dialer: Dialer, settings: Settings): Promise<Connection | undefined> {
  const { vitals } = present;
  if (!vitals) return undefined;
  let attempt: AbortController | undefined;
  void present.ended.then(() => attempt?.abort());
  for (let failures = 0; !present.hasEnded;) {
    if (!vitals.isFailing) {
      failures = 0;
      await new Promise<void>((resolve) => (vitals.onFailing = resolve));
      continue;
    }
    dialer.failed(present.server);
    attempt = new AbortController();
    const next = await dial(dialer, attempt.signal, backoffMs(failures, settings));
    failures += 1;
    if (next && vitals.isFailing) {
      if (!vitals.isSilent) await resultWithin(SILENCE_MS, present.end());
      present.close(new CarillonError('LOST', 'the node is silent, receives nothing or stops, and another one answers'));
      return next;
    }
    next?.close(new CarillonError('CLOSED', 'the previous node works again'));
  }
  return undefined;
}

async function dial(dialer: Dialer, signal: AbortSignal, delayMs: number): Promise<Connection | undefined> {
  try {
    await pause(delayMs, undefined, { signal });
    return await dialer.connect(signal);
  } catch {
    // The client reports unreachable servers when it has none left.
    return undefined;
  }
}
