// Makes a failing program short. Any part of a program can be removed, because the runner skips steps that do not apply.

const REQUIRED = new Set(['mode', 'steps', 'do', 'user', 'server', 'from', 'actions', 'room']);
/** Candidates that run at once. Failing ones mostly wait. */
const TOGETHER = 4;

/** Returns a program for which `fails` is true, and from which no single part can be removed. */
export async function shrink(program, fails) {
  for (let before; before !== program; ) {
    before = program;
    for (let index = 0; ; ) {
      const candidates = [...smaller(program)].slice(index, index + TOGETHER);
      if (candidates.length === 0) break;
      const found = (await Promise.all(candidates.map(fails))).indexOf(true);
      if (found < 0) index += TOGETHER;
      else program = candidates[found];
    }
  }
  return program;
}

/** Copies of a JSON value that lack one part, large parts first. */
function* smaller(value) {
  if (Array.isArray(value)) {
    for (let size = value.length >> 1; size > 0; size >>= 1) {
      for (let start = 0; start < value.length; start += size) yield value.toSpliced(start, size);
    }
    for (const [index, item] of value.entries()) for (const less of smaller(item)) yield value.with(index, less);
  } else if (typeof value === 'object') {
    for (const key of Object.keys(value)) {
      const { [key]: item, ...rest } = value;
      if (!REQUIRED.has(key)) yield rest;
      for (const less of smaller(item)) yield { ...value, [key]: less };
    }
  }
}
