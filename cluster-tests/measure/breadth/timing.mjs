// Times one step of a feature.

import { readFileSync } from 'node:fs';
import { processorTime } from '../benchmark.mjs';

const TICK_US = 10_000;

/** The processor time of the children that have ended: the commands that this process runs, and the fork in which Redis writes a backup. */
function childrenUs(pids) {
  const ticks = [...new Set([process.pid, ...pids])].flatMap((pid) => readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ')[1].split(' ').slice(13, 15));
  return ticks.reduce((sum, count) => sum + count * TICK_US, 0);
}

async function repeat(step, seconds) {
  const end = performance.now() + seconds * 1_000;
  let count = 0;
  do {
    await step();
    count += 1;
  } while (performance.now() < end);
  return count;
}

/** Repeats the step for that long, after a quarter of it as a warm-up. Returns the waiting time and the processor time for one, in µs. */
export async function time(step, pids, seconds) {
  await repeat(step, seconds / 4);
  const [busy, ofChildren, began] = [processorTime(pids), childrenUs(pids), performance.now()];
  const count = await repeat(step, seconds);
  const waitUs = (performance.now() - began) * 1_000;
  const busyUs = busy() + childrenUs(pids) - ofChildren;
  return { waitUs: waitUs / count, busyUs: busyUs / count };
}
