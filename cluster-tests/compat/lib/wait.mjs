// Waiting with time limits. Nothing in this suite sleeps: it waits for an event or a condition, and an error says for what.

import { setTimeout as pause } from 'node:timers/promises';

const POLL_INTERVAL_MS = 15;

/** Longer than any step normally takes on a busy machine with two cores, shorter than the adapters' own 5 s request timeout. */
export const STEP_TIMEOUT_MS = 4_000;

/** Dozens of processes can start at the same time on two cores. */
export const START_TIMEOUT_MS = 30_000;

/** Polls `probe` until it returns something truthy, and returns that. `describe` adds the last state to the error. */
export async function eventually(what, probe, { timeoutMs = STEP_TIMEOUT_MS, intervalMs = POLL_INTERVAL_MS, describe = () => '' } = {}) {
  const deadline = Date.now() + timeoutMs;
  for (;;) {
    const value = await probe();
    if (value) return value;
    if (Date.now() > deadline) throw new Error(`after ${timeoutMs} ms still not: ${what} ${describe()}`.trim());
    await pause(intervalMs);
  }
}

/** Resolves with `promise`, or fails with a message about `what` when it takes longer than `timeoutMs`. */
export async function within(what, promise, timeoutMs = STEP_TIMEOUT_MS) {
  const timer = new AbortController();
  const late = pause(timeoutMs, undefined, { signal: timer.signal }).then(
    () => {
      throw new Error(`after ${timeoutMs} ms still waiting for: ${what}`);
    },
    () => {},
  );
  try {
    return await Promise.race([promise, late]);
  } finally {
    timer.abort();
  }
}
