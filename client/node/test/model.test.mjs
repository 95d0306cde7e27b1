// Random programs against a model of one ideal server. model/README.md describes long runs.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SEED } from './lib/random.mjs';
import { BROKERS } from './model/brokers.mjs';
import { generate } from './model/generate.mjs';
import { REGRESSIONS } from './model/regressions.mjs';
import { describe } from './model/report.mjs';
import { shrink } from './model/shrink.mjs';
import { World } from './model/world.mjs';

const PROGRAMS_OF_A_MODE = 5;
const MODES = { node: ['static', 'dynamic', 'mixed'], cluster: ['static', 'dynamic'], redis: ['static'] };

async function start(t, name) {
  const broker = await BROKERS[name]();
  t.after(() => broker.stop());
  return broker;
}

async function assertAllPass(programs, broker) {
  const results = await Promise.all(programs.map((program) => new World(program, broker).run()));
  const index = results.findIndex(({ fault }) => fault);
  if (index >= 0) assert.fail(`${describe(programs[index], broker, results[index])} --times 20 --shrink`);
}

test(`random programs match the model (SEED=${SEED})`, { concurrency: true }, async (t) => {
  const programs = (modes) => Array.from({ length: PROGRAMS_OF_A_MODE * modes.length }, (_, index) => generate(SEED + index, modes[index % modes.length]));
  await Promise.all(Object.entries(MODES).map(([name, modes]) => t.test(name, async () => assertAllPass(programs(modes), await start(t, name)))));
});

test('programs that have found a fault', { concurrency: true }, async (t) => {
  const broker = await start(t, 'node');
  const inBothModes = (program) => ['static', 'dynamic'].map((mode) => ({ mode, ...program }));
  await Promise.all(Object.entries(REGRESSIONS).map(([name, program]) => t.test(name, () => assertAllPass(inBothModes(program), broker))));
});

test('shrinking leaves only the cause of a failure', async () => {
  const { steps } = generate(SEED, 'static', ['reject']);
  const cause = { do: 'connect', user: 'ann', server: 0, reject: true };
  const program = { mode: 'static', child: true, steps: [...steps, { ...cause, slow: true }, ...steps] };
  assert.deepEqual(await shrink(program, (candidate) => candidate.steps.some(({ reject }) => reject)), { mode: 'static', steps: [cause] });
});
