// Makes the users of a Socket.IO server connect again after a gap. They may have missed events, and commands that take their rights.

import { setImmediate as nextTurn, setTimeout as pause } from 'node:timers/promises';
import { isClusterEngine } from './cluster-engine.js';
import { type EngineSocket, mute } from './dismiss.js';
import type { Drainable } from './drain.js';
import { CarillonError } from './error.js';

/** 1,000 users a second sign in again. All at once could overload the servers, and cause the next gap. */
const GROUP_USERS = 100;
const GROUP_PAUSE_MS = 100;

/**
 * Stops all events to the users of this server, and closes their connections, 1,000 a second. Browsers reconnect by themselves, so that
 * the handler of `connection` can send them the present state. It works with any adapter.
 *
 *     carillon.on("gap", () => reconnectUsers(io));
 */
export function reconnectUsers(io: Drainable): void {
  if (typeof io.close !== 'function')
    throw new CarillonError('INVALID', 'reconnectUsers needs a Server of Socket.IO; pass the Server, not a namespace');
  // A server that is not attached has no engine.
  const engine = (io.engine ?? { clients: {} }) as { clients: Record<string, EngineSocket> };
  reconnect(Object.values(engine.clients));
  if (isClusterEngine(engine)) for (const transport of [...engine._remoteTransports.values()]) transport.close();
}

export function reconnect(connections: Pick<EngineSocket, 'write' | 'close'>[]): void {
  connections.forEach(mute);
  void endInGroups(connections, (connection) => connection.close(true));
}

/** Begins after the adapters of all namespaces have heard of the gap. */
export async function endInGroups<User>(users: User[], end: (user: User) => void): Promise<void> {
  for (await nextTurn(); users.length > 0; await pause(GROUP_PAUSE_MS, undefined, { ref: false }))
    for (const user of users.splice(0, GROUP_USERS)) end(user);
}
