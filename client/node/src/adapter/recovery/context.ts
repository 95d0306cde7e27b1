// What the parts of recovery share.

import type { Adapter } from 'socket.io-adapter';
import type { Peers } from '../peers.js';
import type { Routes } from '../routes.js';
import type { Wire } from '../wire.js';
import type { Budget } from './budget.js';
import type { Calls } from './calls.js';
import type { Identify } from './login.js';
import type { Progress } from './progress.js';

export interface Context {
  adapter: Adapter;
  wire: Wire;
  peers: Peers;
  /** Only in the dynamic mode. */
  routes: Routes | undefined;
  budget: Budget;
  identify: Identify;
  /** Socket.IO's `maxDisconnectionDuration`. */
  keptMs: number;
  /** See `standbys.ts`. */
  isStandby: boolean;
  progress: Progress;
  calls: Calls;
}
