// JSON turns a Date into a string, but parsers such as msgpack pass it on to the client. An event therefore lists where its dates are.

export type Path = string[];

/** Undefined if there is no date. */
export function pathsOfDates(value: unknown): Path[] | undefined {
  if (typeof value !== 'object' || value === null) return undefined;
  if (value instanceof Date) return [[]];
  if (ArrayBuffer.isView(value) || typeof (value as { toJSON?: unknown }).toJSON === 'function') return undefined;
  let paths: Path[] | undefined;
  for (const key of Array.isArray(value) ? value.keys() : Object.keys(value)) {
    const inner = pathsOfDates((value as Record<string, unknown>)[key]);
    if (inner) for (const path of inner) (paths ??= []).push([String(key), ...path]);
  }
  return paths;
}

export function restoreDates(root: object, paths: readonly Path[]): void {
  for (const path of paths) {
    let parent = root as Record<string, unknown>;
    for (const key of path) {
      const value = Object.hasOwn(parent, key) ? parent[key] : undefined;
      if (typeof value === 'string') parent[key] = new Date(value);
      if (typeof value !== 'object' || value === null) break;
      parent = value as Record<string, unknown>;
    }
  }
}
