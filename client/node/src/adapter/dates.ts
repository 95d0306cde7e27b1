// JSON turns a Date into a string, but parsers such as msgpack pass it on to the client. An event therefore lists where its dates are.

/** The keys that lead to dates. A date itself has none. */
export type Dates = [key: string | number, inner: Dates][];

/** Undefined if there is no date. */
export function datesIn(value: unknown): Dates | undefined {
  if (typeof value !== 'object' || value === null) return undefined;
  if (value instanceof Date) return [];
  if (ArrayBuffer.isView(value) || typeof (value as { toJSON?: unknown }).toJSON === 'function') return undefined;
  let dates: Dates | undefined;
  for (const key of Array.isArray(value) ? value.keys() : Object.keys(value)) {
    const inner = datesIn((value as Record<string, unknown>)[key]);
    if (inner) (dates ??= []).push([key, inner]);
  }
  return dates;
}

export function restoreDates(parent: object, dates: Dates): void {
  for (const [key, inner] of dates) {
    const value: unknown = Object.hasOwn(parent, key) && Reflect.get(parent, key);
    if (typeof value === 'string') Reflect.set(parent, key, new Date(value));
    else if (typeof value === 'object' && value !== null) restoreDates(value, inner);
  }
}
