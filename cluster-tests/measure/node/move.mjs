// Measures what it costs when all users of one server move to two others, in a drain and after a kill.
//
//   node cluster-tests/measure/node/move.mjs [--users 10000] [--rate 200] [--seconds 10] [--runs 3] [--how drain,kill] [adapter ...]
//
// Users are in rooms of ten, and a further server emits `rate` events a second to the rooms in turn, for the `seconds` of a drain.
// Each figure is the median of the runs, but losses are their sum. Processor time is that of all servers, until the last user has their state.

import { setTimeout as pause } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { Broker } from '../../compat/lib/broker.mjs';
import { percentile, printHead, printRow, sum } from '../../../client/node/test/pods/figures.mjs';
import { Pod } from '../../../client/node/test/pods/pod.mjs';
import { until } from '../../../client/node/test/pods/until.mjs';
import { signIn } from '../../../client/node/test/pods/user.mjs';

const ADAPTERS = { classic: { adapter: 'classic' }, static: {}, dynamic: { options: { subscriptionMode: 'dynamic' } } };
/** For the last events, and for work that a server has put off. */
const SETTLE_MS = 1_000;
const option = (value) => ({ type: 'string', default: value });
const { values, positionals } = parseArgs({ allowPositionals: true, options: { users: option('10000'), rate: option('200'), seconds: option('10'), runs: option('3'), how: option('drain,kill') } });
const names = positionals.length > 0 ? positionals : Object.keys(ADAPTERS);
for (const name of names) if (!ADAPTERS[name]) throw new Error(`there is no adapter ${name}; choose from ${Object.keys(ADAPTERS).join(', ')}`);

async function measure(name, how) {
  const [broker, pods, users] = [await Broker.start(), [], []];
  try {
    while (pods.length < 4) pods.push(await Pod.start({ ...ADAPTERS[name], address: broker.url, recovery: name !== 'classic' && pods.length < 3 }));
    const [old, first, second, emitter] = pods;
    let [serving, turn] = [[old], 0];
    const rooms = await signIn(users, Number(values.users), () => serving[(turn += 1) % serving.length].url);
    const rate = Number(values.rate);
    await emitter.ask('tick', { rooms, rate, count: rooms.length });
    await until('events arrive', () => users.every((user) => user.received(emitter) > 0));

    serving = [first, second];
    const microseconds = async () => sum(await Promise.all(pods.slice(how === 'kill' ? 1 : 0).map(async (pod) => (await pod.ask('usage')).us)));
    await Promise.all(serving.map((pod) => pod.ask('longestBlockMs')));
    const before = await microseconds();
    const ticking = emitter.ask('tick', { rooms, rate, count: rate * Number(values.seconds) });
    await (how === 'kill' ? old.stop() : old.ask('drain', { overMs: 1_000 * Number(values.seconds) }));
    await until('all users are back', () => users.every(({ socket, returns, signIns }) => returns.length > 0 && (socket.recovered || signIns > 1)));
    const emitted = await ticking;
    await pause(SETTLE_MS);
    // What has not arrived after this wait counts as lost.
    if (name !== 'classic') await until('all events arrive', () => users.every((user) => user.lost(emitter, emitted) === 0)).catch(() => {});
    return {
      processorMs: ((await microseconds()) - before) / 1_000,
      blockMs: Math.max(...(await Promise.all(serving.map((pod) => pod.ask('longestBlockMs'))))),
      awayMs: percentile(users.map(({ longestAwayMs }) => longestAwayMs), 0.99),
      lost: sum(users.map((user) => user.lost(emitter, emitted) + user.doubled)),
      sessions: sum(users.map(({ signIns }) => signIns - 1)),
    };
  } finally {
    for (const { socket } of users) socket.close();
    await Promise.all(pods.map((pod) => pod.stop()));
    await broker.stop();
  }
}

printHead(['', 'adapter', 'processor, ms', 'longest block, ms', 'ms away, p99', 'events lost or doubled', 'sessions lost']);
for (const how of values.how.split(',')) {
  const results = names.map(() => []);
  for (let run = 0; run < Number(values.runs); run += 1) for (const [index, name] of names.entries()) results[index].push(await measure(name, how));
  for (const [index, name] of names.entries()) {
    const all = (field) => results[index].map((result) => result[field]);
    printRow([how, name, ...['processorMs', 'blockMs', 'awayMs'].map((field) => Math.round(percentile(all(field), 0.5))), sum(all('lost')), sum(all('sessions'))]);
  }
}
