// What the application stores in `socket.data`.

/** With `values`, each version has some that JSON would change. */
export function dataOf(version, { values }) {
  return values ? { version, at: new Date(version), seen: new Map([[version, new Set([NaN])]]), list: [undefined, -0] } : { version };
}
