// Runs random programs until the time is over or one fails. README.md lists the options.

import { parseArgs } from 'node:util';
import { SEED } from '../lib/random.mjs';
import { BROKERS } from './brokers.mjs';
import { FEATURES, generate } from './generate.mjs';
import { PATIENCE_MS } from './patience.mjs';
import { describe, describeShrunk } from './report.mjs';
import { World } from './world.mjs';

const DEFAULTS = { minutes: '1', mode: 'dynamic', broker: 'node', together: '4', without: '', program: '', times: '', 'patience-ms': `${PATIENCE_MS}` };
const options = Object.fromEntries(Object.entries(DEFAULTS).map(([name, value]) => [name, { type: 'string', default: value }]));
const { values } = parseArgs({ options: { ...options, shrink: { type: 'boolean' } } });
const given = values.program && JSON.parse(values.program);
const without = values.without.split(',').filter(Boolean);
const [times, patienceMs] = [Number(values.times || (given ? 1 : Infinity)), Number(values['patience-ms'])];

function expectOneOf(choices, value) {
  if (!choices.includes(value)) throw new Error(`${value} is not possible here; choose from ${choices.join(', ')}`);
}
expectOneOf(Object.keys(BROKERS), values.broker);
expectOneOf(values.broker === 'redis' ? ['static'] : ['static', 'dynamic', 'mixed'], given.mode ?? values.mode);
for (const feature of without) expectOneOf(FEATURES, feature);

const broker = await BROKERS[values.broker]();
const [totals, failures, running] = [{}, [], new Set()];
const deadline = performance.now() + Number(values.minutes) * 60_000;
let started = 0;

process.on('uncaughtException', (error) => {
  console.error(`an exception during the seeds ${[...running].join(', ')}:`, error);
  void broker.stop().finally(() => process.exit(1));
});

async function runPrograms() {
  while (started < times && performance.now() < deadline && failures.length === 0) {
    const seed = SEED + started;
    started += 1;
    running.add(seed);
    const program = given || generate(seed, values.mode, without);
    const result = await new World(program, broker, patienceMs).run();
    running.delete(seed);
    for (const [name, count] of Object.entries(result.counts)) totals[name] = (totals[name] ?? 0) + count;
    if (result.fault) failures.push({ seed, program, result });
  }
}

await Promise.all(Array.from({ length: Number(values.together) }, runPrograms));
console.log(`SEED=${SEED}: ${Object.entries({ ...totals, failed: failures.length }).map(([name, count]) => `${count} ${name}`).join(', ')}`);
if (failures.length > 0) {
  const [{ seed, program, result }] = failures;
  console.log(given ? describe(program, broker, result) : `SEED=${seed} fails with ${result.fault.message}`);
  if (!given || values.shrink) console.log(await describeShrunk(program, broker, result, patienceMs));
}
await broker.stop();
process.exit(failures.length > 0 ? 1 : 0);
