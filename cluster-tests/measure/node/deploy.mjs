// Measures what users experience while all servers are replaced.
//
//   node cluster-tests/measure/node/deploy.mjs [--users 2000] [--rate 50] [--over-ms 10000] [--delay-ms 300] [row ...]

import { parseArgs } from 'node:util';
import { Broker } from '../../compat/lib/broker.mjs';
import { printHead, printRow } from '../../../client/node/test/pods/figures.mjs';
import { rollingUpdate } from '../../../client/node/test/pods/rolling-update.mjs';

const option = (value) => ({ type: 'string', default: value });
const { values, positionals } = parseArgs({ allowPositionals: true, options: { users: option('2000'), rate: option('50'), 'over-ms': option('10000'), 'delay-ms': option('300') } });
const draining = { overMs: Number(values['over-ms']) };
const ROWS = {
  classic: { adapter: 'classic', recovery: false },
  streams: { adapter: 'streams' },
  static: { draining },
  dynamic: { draining, options: { subscriptionMode: 'dynamic' } },
};

printHead(['adapter', 'never back', 'events lost', 'doubled', 'reordered', 'sign-ins repeated', 'states lost', 'ms away, p50', 'p99', 'reconnects in the worst second']);
for (const name of positionals.length > 0 ? positionals : Object.keys(ROWS)) {
  if (!ROWS[name]) throw new Error(`there is no row ${name}; choose from ${Object.keys(ROWS).join(', ')}`);
  const broker = await Broker.start();
  const load = { userCount: Number(values.users), rate: Number(values.rate), client: { reconnectionDelay: Number(values['delay-ms']) }, patienceMs: 10_000 };
  const { harm, awayMs, worstSecond } = await rollingUpdate({ before: { ...ROWS[name], address: broker.url }, ...load }).finally(() => broker.stop());
  printRow([name, ...Object.values(harm), ...awayMs, worstSecond]);
}
