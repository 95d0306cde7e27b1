// A client leaves a silent or draining node only when another one has answered. If all nodes stall, nothing is sent twice.

import { setTimeout as pause } from 'node:timers/promises';
import type { Connection } from './connection.js';
import { resultWithin } from './deadline.js';
import { type Dialer, backoffMs } from './dialer.js';
import { CarillonError } from './error.js';
import type { Home } from './home.js';
import type { Settings } from './options.js';
import { SILENCE_MS } from './vitals.js';

/** The parts of a client that a move needs. */
interface Mover {
  dialer: Dialer;
  home: Home;
  settings: Settings;
  /** Whether a move cannot harm the client. */
  isFree: () => boolean;
}

/**
 * Opens the next connection when the present node fails or is not the home. Resolves with undefined if the present connection ends first, or
 * if its server is not a node.
 */
export async function successorOf(present: Connection, { dialer, home, settings, isFree }: Mover): Promise<Connection | undefined> {
  const { vitals } = present;
  if (!vitals) return undefined;
  const ended = new AbortController();
  void present.ended.then(() => ended.abort());
  const { signal } = ended;
  for (let failures = 0; !present.hasEnded;) {
    if (!vitals.isFailing) failures = 0;
    if (!vitals.isFailing && !vitals.isAway) {
      await new Promise<void>((resolve) => (vitals.onNews = resolve));
      continue;
    }
    dialer.failed(present.server);
    // The client reports unreachable servers when it has none left.
    const next = await pause(backoffMs(failures, settings), undefined, { signal })
      .then(() => home.connect(signal, present))
      .catch(() => undefined);
    failures += 1;
    const goesHome = vitals.isAway && next !== undefined && home.isAt(next) && isFree();
    vitals.isAway = false;
    if (next && (vitals.isFailing || goesHome)) {
      if (vitals.isSilent) home.distrust(present);
      else await resultWithin(SILENCE_MS, present.leave(vitals.isLeaving ? 'the node stops' : 'another node is the home'));
      present.close(new CarillonError('LOST', 'the node is silent, receives nothing or is slow to hand over, and another one answers'));
      return next;
    }
    next?.close(new CarillonError('CLOSED', 'the client stays at its node'));
  }
  return undefined;
}
