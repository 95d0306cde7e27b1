// Restarts the sidecar of unchanged applications under load, again and again, and prints what each library has noticed.
//
//   node replacements.mjs [--count 200] [--rate 100]    the rate is in events a second of each instance

import { parseArgs } from 'node:util';
import { replaceSidecars } from './sidecar/replacements.mjs';

const { values } = parseArgs({ options: { count: { type: 'string', default: '200' }, rate: { type: 'string', default: '100' } } });
const [count, rate] = [Number(values.count), Number(values.rate)];
if (!(count > 0 && rate > 0)) throw new Error('--count and --rate need a number above 0');

console.table(await replaceSidecars({ count, rate }));
