// Times each feature through each interface, beside its peer in the same run, and prints the ratios, worst first. Needs Linux, an idle
// machine, and redis-server and redis-cli on the PATH.
//
//   node cluster-tests/measure/breadth/main.mjs [--seed N] [--rounds 3] [--seconds 0.3] [--only REGEX] [--first-size]
//
// `--only` looks at texts such as "sidecar: GET 100". CARILLON_BIN names another binary than target/release/carillon, CARILLON_NATIVE the
// broker for Node.js, and CARILLON_RUST_CLIENTS the program of rust_clients.rs.

import { execFileSync } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { parseArgs } from 'node:util';
import { Inputs } from './inputs.mjs';
import { interfaces } from './interfaces.mjs';
import { report } from './report.mjs';
import { time } from './timing.mjs';

const { values: settings } = parseArgs({
  options: {
    seed: { type: 'string', default: String(randomInt(2 ** 31)) },
    rounds: { type: 'string', default: '3' },
    seconds: { type: 'string', default: '0.3' },
    only: { type: 'string', default: '' },
    'first-size': { type: 'boolean' },
  },
});
const inputs = new Inputs(Number(settings.seed));

function sizesOf(through, { name, sizes }) {
  return sizes.slice(0, settings['first-size'] ? 1 : undefined).filter((size) => new RegExp(settings.only).test(`${through}: ${name} ${size}`));
}

/** Both sides get the same input, and take turns at being first. */
async function compare({ start, shared }, feature, usual) {
  const [size, rounds] = [inputs.near(usual), []];
  for (let round = 0; round < settings.rounds; round += 1) {
    await using servers = new AsyncDisposableStack();
    const [sides, seed, times] = [feature.needsNewServers ? await start(servers) : shared, inputs.below(2 ** 31), {}];
    for (const name of round % 2 === 0 ? ['ours', 'peer'] : ['peer', 'ours']) {
      await using cleanup = new AsyncDisposableStack();
      const step = await feature.prepare({ ...sides[name], size, inputs: new Inputs(seed), cleanup });
      times[name] = await time(step, sides[name].pids, Number(settings.seconds));
    }
    rounds.push(times);
  }
  return { usual, size, rounds };
}

console.log(`--seed ${settings.seed}, beside ${execFileSync('redis-server', ['--version'])}`);
const results = [];
for (const { name, features, start } of interfaces) {
  const wanted = features.filter((feature) => sizesOf(name, feature).length > 0);
  if (wanted.length === 0) continue;
  await using cleanup = new AsyncDisposableStack();
  const shared = await start(cleanup);
  for (const feature of wanted) {
    const sizes = [];
    for (const usual of sizesOf(name, feature)) sizes.push(await compare({ start, shared }, feature, usual));
    results.push({ through: name, feature: feature.name, unit: feature.unit, sizes });
  }
}
console.log(report(results));
