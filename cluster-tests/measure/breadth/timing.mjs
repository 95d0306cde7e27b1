// Times one step of a feature.

import { readFileSync } from 'node:fs';
import { processorTime } from '../benchmark.mjs';

/** Stands among process ids for the commands that this process has run to their end. */
export const COMMANDS = Symbol('commands');

const TICK_US = 10_000;

function commandsUs() {
  const [user, system] = readFileSync('/proc/self/stat', 'utf8').split(') ')[1].split(' ').slice(13, 15).map(Number);
  return (user + system) * TICK_US;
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
  const [busy, ofCommands, began] = [processorTime(pids.filter((pid) => pid !== COMMANDS)), commandsUs(), performance.now()];
  const count = await repeat(step, seconds);
  const waitUs = (performance.now() - began) * 1_000;
  const busyUs = busy() + (pids.includes(COMMANDS) ? commandsUs() - ofCommands : 0);
  return { waitUs: waitUs / count, busyUs: busyUs / count };
}
