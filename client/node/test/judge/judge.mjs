// Runs Socket.IO servers under load on a cluster of three nodes, and causes faults of one node after the other. It compares the broadcasts
// of all servers, and the replies to them, with the events that a browser of each server received.

import { setTimeout as pause } from 'node:timers/promises';
import { Tally } from '../../../../cluster-tests/compat/lib/tally.mjs';
import { eventually } from '../../../../cluster-tests/compat/lib/wait.mjs';
import { randomFrom } from '../lib/random.mjs';
import { AppServer } from './app-server.mjs';
import { Brokers } from './brokers.mjs';
import { Instances } from './instances.mjs';

// By default SIGTERM ends a process without its exit handlers, which kill the nodes. The test runner sends it to a file that takes too long.
process.once('SIGTERM', () => process.exit(1));

const SERVERS = 3;
const STEP_MS = 30_000;
/** Maximum time before a killed node is started again. It is often back before its eviction. */
const KILLED_MS_MAX = 1_500;
/** Maximum duration of a pause or an isolation. It can exceed the lease. */
const AWAY_MS_MAX = 5_000;
/** Pause between the return of a node and the next fault. */
const CALM_MS_MAX = 500;

/**
 * Runs the scenario and returns its verdict. `rate` is in broadcasts a second of each server. `faults` are `kill`, `drain`, `pause` and
 * `isolate`. With the client `embedded`, each server contains a broker, and the faults affect both.
 */
export async function judge({ client, broker = 'carillon', adapter = 'classic', faults = ['kill'], kills, rate, seed, log = () => {} }) {
  const random = randomFrom(seed);
  /** All servers that have run, and the current ones. */
  const servers = [];
  const present = [];
  let started = 0;
  const start = async (index) => {
    const server = await AppServer.start(`server${++started}`, client, adapter, stage.addresses[index]);
    present[index] = server;
    servers.push(server);
    server.onGap = (gap) => log(`gap of ${server.name}: ${JSON.stringify(gap)}\n${stage.logs()}`);
    return server;
  };
  const complete = async (server) => {
    await eventually(`${server.name} counts all servers`, async () => (await server.ask('count')) === SERVERS, { timeoutMs: STEP_MS });
    // An embedded broker gets its vote a moment after its start. A second fault before that could affect the majority.
    if (client === 'embedded') await eventually('all have a vote', async () => (await server.ask('voters')) === SERVERS, { timeoutMs: STEP_MS });
  };
  const restart = async (index) => {
    const server = await start(index);
    await complete(server);
    for (const other of servers.filter((other) => other !== server)) {
      await other.ask('report');
      server.since.set(other.name, other.hasExited ? Infinity : other.emitted);
    }
    await server.ask('begin', { rate, name: server.name });
  };
  const stage = await (client === 'embedded' ? Instances : Brokers).start(SERVERS, { client, broker, faults, restart });
  try {
    // Embedded nodes wait for each other, so all servers start together.
    await Promise.all(stage.addresses.map((_, index) => start(index)));
    await Promise.all(present.map(complete));
    for (const server of present) await server.ask('begin', { rate, name: server.name });
    // Until its first entry, the Streams adapter has no position from which it could continue after a fault.
    await eventually('all get events of all', () => present.every((server) => server.received.size === SERVERS), { timeoutMs: STEP_MS });

    for (let kill = 1; kill <= kills; kill += 1) {
      await pause(random(CALM_MS_MAX));
      const [index, fault] = [random(SERVERS), faults[random(faults.length)]];
      const victim = await stage.strike(fault, index, present[index], random(fault === 'kill' ? KILLED_MS_MAX : AWAY_MS_MAX));
      await Promise.all(present.map(complete));
      log(`${kill} of ${kills}: ${fault} ${victim}`);
    }

    for (const server of present) await server.ask('end');
    const areSettled = async () => {
      await Promise.all(present.map((server) => server.ask('report')));
      return present.every((server) => server.hasExited || server.unanswered === 0);
    };
    await eventually('every publish is answered or has failed', areSettled, { timeoutMs: STEP_MS }).catch(() => {});
    await eventually('the last broadcasts have arrived', () => verdict(servers).lost === 0, { timeoutMs: STEP_MS }).catch(() => {});
    return verdict(servers);
  } finally {
    await Promise.all(servers.map((server) => server.hasExited || server.stop()));
    await stage.stop();
  }
}

/**
 * Counts the events of all browsers.
 *
 * - `unknown`: publishes without a reply. They may be missing (`unknownLost`), or arrive after later ones (`unknownLate`) when the other
 *   nodes complete the messages of a dead one.
 * - `failed`: failed publishes of servers that were not killed.
 * - `repeated`: publishes that Carillon's client has sent again.
 * - `doubledByClient`: events that arrived twice because ioredis has sent a publish again.
 */
function verdict(servers) {
  const result = { broadcasts: 0, lost: 0, doubled: 0, doubledByClient: 0, reordered: 0, unknown: 0, unknownLost: 0, unknownLate: 0, failed: 0, exits: 0, repeated: 0, resumed: 0, gaps: 0, printed: '' };
  for (const sender of servers) {
    const { answered, interrupted, emitted, stats } = sender;
    result.printed += sender.printed;
    result.exits += Number(sender.hasExited && !sender.stoppedBy);
    result.broadcasts += emitted;
    result.unknown += emitted - answered.size;
    if (sender.stoppedBy !== 'SIGKILL') result.failed += emitted - answered.size;
    result.repeated += stats?.repeated ?? 0;
    result.resumed += stats?.resumed ?? 0;
    result.gaps += stats?.gaps ?? 0;
    for (const receiver of servers) {
      const tally = new Tally(receiver.received.get(sender.name));
      for (const number of tally.doubled) result[interrupted.has(number) ? 'doubledByClient' : 'doubled'] += 1;
      for (const number of tally.reordered) result[answered.has(number) ? 'reordered' : 'unknownLate'] += 1;
      // The browser of a killed server may miss the last events, and that of a new server the first ones.
      const missing = tally.missing((receiver.since.get(sender.name) ?? 0) + 1, receiver.hasExited ? tally.highest : emitted);
      for (const number of missing) result[answered.has(number) ? 'lost' : 'unknownLost'] += 1;
    }
  }
  return result;
}
