// A node without connected servers stops responding: it is paused, then killed. Nobody knows that it has no subscribers, so
// requests between the servers on the other nodes wait until it is gone, and then succeed.
//
// Skipped for brokers other than Carillon: there is nothing to compare.

import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { setTimeout as pause } from 'node:timers/promises';
import { brokerName } from './lib/broker.mjs';
import { clientById } from './lib/clients.mjs';
import { Cluster } from './lib/cluster.mjs';
import { Service } from './lib/service.mjs';
import { TwoServers } from './lib/two-servers.mjs';

/** For a busy machine. */
const MARGIN_MS = 50;
const EVERY_MS = 50;
/** Longer than the failure of the node's link and its eviction. */
const WATCHED_MS = 4_500;
const HEALTHY_MS = 1_500;

const combinations = [
  ['redis6', 'classic'],
  ['redis6', 'sharded dynamic'],
  ['ioredis6', 'classic'],
];

/** The longest time that a request between the two servers took, repeated for `forMs`. */
async function longest(stage, forMs) {
  const until = performance.now() + forMs;
  const times = [];
  const settled = [];
  for (let count = 0; performance.now() < until; count += 1) {
    const [server, operation, args] = [
      [stage.A, 'fetchSockets', {}],
      [stage.B, 'serverSideEmitWithAck', { event: 'question' }],
      [stage.B, 'fetchSockets', {}],
      [stage.A, 'serverSideEmitWithAck', { event: 'question' }],
    ][count % 4];
    const begun = performance.now();
    settled.push(server.ask(operation, args).then(() => times.push(performance.now() - begun)));
    await pause(EVERY_MS);
  }
  await Promise.all(settled);
  return Math.max(...times);
}

describe('a node that falls silent', { skip: brokerName === 'redis' && 'redis-server has no such cluster' }, () => {
  let cluster;
  let victim;
  let services = [];
  let stages = [];

  before(async () => {
    cluster = await Cluster.start();
    const leader = await cluster.leader();
    victim = cluster.nodes.find((node) => node !== leader);
    const rest = cluster.nodes.filter((node) => node !== victim);
    services = await Promise.all([rest, rest.toReversed()].map((nodes) => Service.start(nodes)));
    const broker = { command: (...words) => cluster.command(...words), portOf: (index) => services[index].port };
    stages = await Promise.all(combinations.map(([client, mode]) => TwoServers.start(broker, clientById(client), mode)));
  });
  after(async () => {
    await Promise.all(stages.map((stage) => stage.stop()));
    for (const service of services) service.stop();
    await cluster?.stop();
  });

  for (const [what, lateMs, silence] of [
    ['is stopped', 4_000, () => victim.pause()],
    ['is killed', 200, () => victim.kill()],
  ]) {
    test(`requests between servers on other nodes wait ${lateMs} ms at most for one that ${what}`, async () => {
      const healthy = await Promise.all(stages.map((stage) => longest(stage, HEALTHY_MS)));
      await silence();
      const silent = await Promise.all(stages.map((stage) => longest(stage, WATCHED_MS)));
      if (what === 'is stopped') {
        victim.resume();
        await cluster.complete();
      }
      const told = combinations.map(([client, mode], index) => {
        const [ms, before] = [silent[index], healthy[index]].map(Math.round);
        return `${client}, ${mode}: ${ms} ms, ${before} ms while all was well`;
      });
      console.log(`the longest request when a node ${what}:\n  ${told.join('\n  ')}`);
      for (const [index, ms] of silent.entries()) {
        assert.ok(ms <= lateMs + MARGIN_MS + healthy[index], told[index]);
      }
      for (const stage of stages) stage.assertUnharmed();
    });
  }
});
