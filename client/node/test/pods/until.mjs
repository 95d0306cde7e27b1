import { eventually } from '../../../../cluster-tests/compat/lib/wait.mjs';

/** Many processes share a busy machine. */
export const WAIT_MS_MAX = 40_000;

export const until = (what, probe) => eventually(what, probe, { timeoutMs: WAIT_MS_MAX });
