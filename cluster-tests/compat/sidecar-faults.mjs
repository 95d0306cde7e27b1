// The judge of the sidecar, for many faults. It fails if an application notices one. SEED=… repeats the kinds and durations of the faults.
//
//   node sidecar-faults.mjs                                     100 faults
//   node sidecar-faults.mjs --faults 20 --kinds kill,restart    see sidecar/faults.mjs
//   node sidecar-faults.mjs --rate 200                          events a second of each instance
//   node sidecar-faults.mjs --faults 7 --direct                 what the applications lose without sidecars

import { isDeepStrictEqual, parseArgs } from 'node:util';
import { SEED } from '../../client/node/test/lib/random.mjs';
import { UNHARMED } from './sidecar/application.mjs';
import { faults } from './sidecar/faults.mjs';
import { Judge } from './sidecar/judge.mjs';

const { values } = parseArgs({
  options: {
    faults: { type: 'string', default: '100' },
    kinds: { type: 'string', default: Object.keys(faults).join() },
    rate: { type: 'string', default: '25' },
    direct: { type: 'boolean', default: false },
  },
});
const [count, rate, kinds] = [Number(values.faults), Number(values.rate), values.kinds.split(',')];
if (!(count > 0 && rate > 0)) throw new Error('--faults and --rate need a number above 0');
for (const kind of kinds) if (!faults[kind]) throw new Error(`no fault '${kind}'; there are: ${Object.keys(faults).join(', ')}`);

console.log(`SEED=${SEED}`);
const log = (line) => console.log(new Date().toISOString(), line);
const { events, questions, verdicts, unmoved } = await Judge.run({ seed: SEED, kinds, count, rate, isDirect: values.direct, log });

const rows = Object.entries(verdicts);
for (const [name, { errors }] of rows) for (const error of new Set(errors)) console.log(`${name}: ${error}`);
if (!values.direct) for (const name of unmoved) console.log(`no move: ${name}`);
console.table(Object.fromEntries(rows.map(([name, verdict]) => [name, { ...verdict, errors: verdict.errors.length }])));
const hasPassed = unmoved.length === 0 && rows.every(([, verdict]) => isDeepStrictEqual(verdict, UNHARMED));
console.log(`${hasPassed ? 'passed' : 'FAILED'}: ${count} faults, ${events} events, ${questions} questions, SEED=${SEED}`);
process.exitCode = hasPassed ? 0 : 1;
