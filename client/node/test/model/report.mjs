// Describes a failed program, with the command that repeats it.

import { shrink } from './shrink.mjs';
import { World } from './world.mjs';

/** Short, because many candidates wait for an event that never arrives. The result is confirmed with the full patience. */
const SHRINK_PATIENCE_MS = 2_500;

export function describe(program, broker, { fault, counts }) {
  const json = JSON.stringify(program).replace(/"steps":.*\]/, `"steps":[\n${program.steps.map((step) => `  ${JSON.stringify(step)}`).join(',\n')}]`);
  return `step ${counts.steps}: ${fault.kind ? fault.message : fault.stack}\nnode test/model/run.mjs --broker ${broker.name} --program '${json}'`;
}

export async function describeShrunk(program, broker, result, patienceMs) {
  const isSame = ({ fault }) => fault !== undefined && fault.kind === result.fault.kind;
  const executed = { ...program, steps: program.steps.slice(0, result.counts.steps) };
  const short = await shrink(executed, async (candidate) => isSame(await new World(candidate, broker, SHRINK_PATIENCE_MS).run()));
  // A race does not fail each time.
  const again = await Promise.all(Array.from({ length: 8 }, () => new World(short, broker, patienceMs).run()));
  const failed = again.filter(isSame);
  return failed.length > 0 ? `shrunk, fails ${failed.length} of ${again.length} times, ${describe(short, broker, failed[0])}` : `rare, ${describe(executed, broker, result)}`;
}
