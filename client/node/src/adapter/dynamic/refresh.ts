import type { Wire } from '../wire.js';

const running = new WeakMap<Wire, Promise<void>>();

/**
 * Asks the node for its position. A node sends it only once a second, and in reply to each new subscription. Concurrent calls share one
 * request, so the position can be a moment older than the call.
 */
export function refreshPosition(wire: Wire): Promise<void> {
  if (!running.has(wire)) running.set(wire, ask(wire));
  return running.get(wire)!;
}

async function ask(wire: Wire): Promise<void> {
  const [{ sub }, name] = [wire.clients, `${wire.channel}position#${crypto.randomUUID()}`];
  await sub.subscribe(name).catch(() => {}); // the client reports the error
  void sub.unsubscribe(name);
  running.delete(wire);
}
