// Measures what events to rooms of ten users cost with more and more servers. Linux only.
//
//   node cluster-tests/measure/node/fanout.mjs [--servers 5,20,50] [--processes 50] [--rate 1000] [--seconds 5] [--together] [row ...]
//
// The users of a room are on random servers, or with --together on one. Any server emits to any room. Choose a rate that leaves
// the processors partly idle: otherwise every adapter takes all the time that there is.

import { readFileSync } from 'node:fs';
import { parseArgs } from 'node:util';
import { Broker } from '../../compat/lib/broker.mjs';
import { randomFrom } from '../../../client/node/test/lib/random.mjs';
import { printHead, printRow, sum } from '../../../client/node/test/pods/figures.mjs';
import { Pod } from '../../../client/node/test/pods/pod.mjs';
import { until } from '../../../client/node/test/pods/until.mjs';
import { User } from '../../../client/node/test/pods/user.mjs';

const ROOMS = Array.from({ length: 50 }, (_, index) => `room-${index}`);
const ROOM_USERS = 10;
/** Seconds with 1,000 events before the measurement, so that Node.js has compiled the hot code. */
const WARM_UP_S = 8;
const ROWS = {
  classic: { adapter: 'classic', recovery: false },
  sharded: { adapter: 'sharded', recovery: false },
  dynamic: { options: { subscriptionMode: 'dynamic' }, recovery: false },
  'dynamic-recovery': { options: { subscriptionMode: 'dynamic' } },
  'static-recovery': {},
};

const option = (value) => ({ type: 'string', default: value });
const options = { servers: option('5,20,50'), processes: option('50'), rate: option('1000'), seconds: option('5'), together: { type: 'boolean' } };
const { values, positionals } = parseArgs({ allowPositionals: true, options });

async function usage(broker, pods) {
  const all = await Promise.all(pods.map((pod) => pod.ask('usage')));
  // User and system time, in hundredths of a second.
  const brokerUs = 10_000 * sum(readFileSync(`/proc/${broker.pid}/stat`, 'utf8').split(' ').slice(13, 15).map(Number));
  return { messages: sum(all.map(({ messages }) => messages)), us: brokerUs + sum(all.map(({ us }) => us)), ms: performance.now() };
}

/** Returns the number of events, when all have reached their users. */
async function emit(pods, users, totalRate, seconds) {
  const rate = totalRate / pods.length;
  const count = Math.ceil(rate * seconds);
  // Independent servers do not emit at the same moments.
  const ticks = pods.map((pod, index) => pod.ask('tick', { rooms: [...ROOMS.slice(index), ...ROOMS.slice(0, index)], rate, count, afterMs: (index * 1_000) / totalRate }));
  for (const [index, emitted] of (await Promise.all(ticks)).entries()) await until('all events arrive', () => users.every((user) => user.lost(pods[index], emitted) === 0));
  return count * pods.length;
}

async function measure(servers, settings) {
  const [broker, pods, users, random] = [await Broker.start(), [], [], randomFrom(1)];
  try {
    const processes = Math.min(servers, values.processes);
    while (pods.length < processes) pods.push(await Pod.start({ ...settings, address: broker.url, servers: Math.floor((servers + pods.length) / processes) }));
    const urls = pods.flatMap((pod) => pod.urls);
    for (const [index, room] of ROOMS.entries()) {
      for (let user = 0; user < ROOM_USERS; user += 1) users.push(new User(() => urls[values.together ? index % servers : random(servers)], [room]));
    }
    await until('the users have signed in', () => users.every(({ signIns }) => signIns > 0));
    for (let second = 0; second < WARM_UP_S; second += 1) await emit(pods, users, 1_000, 1);
    const before = await usage(broker, pods);
    const events = await emit(pods, users, values.rate, values.seconds);
    const after = await usage(broker, pods);
    const each = (figure) => (after[figure] - before[figure]) / events;
    return [Math.round(1_000 / each('ms')), each('messages').toFixed(1), Math.round(each('us')), Math.max(...users.map(({ addedBytes }) => addedBytes))];
  } finally {
    for (const { socket } of users) socket.close();
    await Promise.all(pods.map((pod) => pod.stop()));
    await broker.stop();
  }
}

printHead(['servers', 'adapter', 'events a second', 'messages into Node.js for each', 'µs of servers and broker for each', 'bytes added']);
for (const servers of values.servers.split(',').map(Number)) {
  for (const name of positionals.length > 0 ? positionals : Object.keys(ROWS)) {
    if (!ROWS[name]) throw new Error(`there is no row ${name}; choose from ${Object.keys(ROWS).join(', ')}`);
    printRow([servers, name, ...(await measure(servers, ROWS[name]))]);
  }
}
