// What a drain needs of `@socket.io/cluster-engine`, with which a server relays connections for the sessions of other servers.

import { setTimeout as pause } from 'node:timers/promises';
import type { Transport } from './dismiss.js';

const CHECK_MS = 10;

export interface ClusterEngine {
  /** The relayed connections, by the id of their session. */
  _remoteTransports: Map<string, Transport>;
  /** Requests that wait for the server of their session. The engine ends each one after its `responseTimeout`. */
  _requests?: Map<number, unknown>;
  use(middleware: (request: unknown, response: unknown, next: (error: Error) => void) => void): void;
}

export function isClusterEngine(engine: object): engine is ClusterEngine {
  return '_remoteTransports' in engine;
}

export function relayedWebSockets(engine: ClusterEngine): Transport[] {
  return [...engine._remoteTransports.values()].filter(({ name, readyState }) => name === 'websocket' && readyState === 'open');
}

/**
 * Answers each relayed poll, so that its client reconnects. If the poll broke with the process, a load balancer could repeat it at another
 * server. The connection would then continue without the events that were sent to this one.
 */
export async function stopRelaying(engine: ClusterEngine): Promise<void> {
  engine.use((_request, _response, next) => next(new Error('the server is draining')));
  while (engine._requests?.size) await pause(CHECK_MS);
  for (const transport of engine._remoteTransports.values()) if (transport.writable) transport.close();
  // The engine would write to a finished response.
  engine._remoteTransports.clear();
}
