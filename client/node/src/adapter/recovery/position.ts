// A position says which events and commands a server has passed on to its users. Pure.

export interface Position {
  /** The broker's view, and the last message of each of its origins (docs/RESUME.md). Empty if the position lists all senders. */
  epoch: number;
  last: Record<string, number>;
  /** The last number of senders. A server always lists itself: its own events do not wait for the broker. */
  senders: Record<string, number>;
}

/** The number of a message at the broker. */
export type Stamp = [origin: string, number: number];

/** Each event needs the name of its sender, and stored ones share the string. */
const names = new Map<string, string>();
const NAMES_MAX = 10_000;

/** The short name of a sender. */
export function nameOf(uid: string): string {
  let name = names.get(uid);
  if (name) return name;
  if (names.size === NAMES_MAX) names.clear();
  names.set(uid, (name = Number.parseInt(uid.slice(0, 8), 16).toString(36)));
  return name;
}

export function hasOrigins({ last }: Position): boolean {
  for (const _ in last) return true;
  return false;
}

/** Whether `a` certainly lacks something that `b` has. */
export function isBehind(a: Position, b: Position): boolean {
  return isBehindAtBroker(a, b) || hasLower(a.senders, b.senders);
}

export function isBehindAtBroker(a: Position, b: Position): boolean {
  return hasOrigins(a) && (a.epoch < b.epoch || hasLower(a.last, b.last));
}

function hasLower(a: Record<string, number>, b: Record<string, number>): boolean {
  for (const name in b) if ((a[name] ?? Infinity) < b[name]!) return true;
  return false;
}
