// @socket.io/redis-adapter with its servers on different nodes of a cluster: the features of the single broker again, and then
// outages under load, for all combinations at the same time: a follower is killed, the leader is killed, all nodes are restarted
// one after the other as in a rolling update.
//
//   COMPAT_ONLY='redis6 classic'   runs the combinations whose name contains all of these words, of all client libraries
//
// Skipped for brokers other than Carillon: there is nothing to compare.

import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { features } from './features/all.mjs';
import { adapters } from './lib/adapters.mjs';
import { brokerName } from './lib/broker.mjs';
import { selectedClients } from './lib/clients.mjs';
import { Cluster } from './lib/cluster.mjs';
import { Requests } from './lib/requests.mjs';
import { Row } from './lib/results.mjs';
import { Service } from './lib/service.mjs';
import { ThreeServers } from './lib/three-servers.mjs';
import { Traffic } from './lib/traffic.mjs';
import { TwoServers } from './lib/two-servers.mjs';
import { eventually } from './lib/wait.mjs';

const wanted = (process.env.COMPAT_ONLY ?? '').split(' ').filter(Boolean);
/** Both families, old and new, in both protocols; the others do not differ from these in anything that a cluster affects. */
const CHOSEN = ['ioredis6', 'ioredis6-resp2', 'redis4', 'redis6', 'carillon'];

/** Each feature runs with both families and protocols. What a library does for it does not depend on the number of nodes. */
const WITH_FEATURES = ['ioredis6', 'redis4'];

/** Time after the kill: the dead node is evicted, and every library has reconnected long before. */
const PATIENCE = { timeoutMs: 15_000 };
/** Each of the three servers sends fetchSockets and serverSideEmit at least twice after the view has changed. */
const REQUESTS_SINCE_VIEW = 12;

const combinations = selectedClients
  .filter(({ id }) => wanted.length > 0 || CHOSEN.includes(id))
  .flatMap((client) => Object.keys(adapters).map((mode) => ({ client, mode, name: `${client.id}, ${mode}` })))
  .filter(({ name }) => wanted.every((word) => name.replace(',', ' ').split(' ').includes(word)));

for (const combination of combinations) {
  const { client, mode } = combination;
  combination.row = Row.of(client, mode, 3);
  /** ioredis and Carillon's client send unanswered commands again after a connection broke; node-redis rejects them. */
  combination.sendsAgain = client.package !== 'redis';
  /** The classic adapter does not catch the rejection of a PUBLISH, and Node.js exits, with any broker: see docs/CONNECTING.md. */
  combination.mayPublishInOutage = combination.sendsAgain || mode !== 'classic';
}

describe('three nodes', { skip: brokerName === 'redis' && 'redis-server has no such cluster' }, () => {
  let cluster;
  /** The addresses of servers A, B and C: each prefers another node. */
  let services = [];
  const broker = {
    command: (...words) => cluster.command(...words),
    portOf: (index) => services[index].port,
  };

  before(async () => {
    cluster = await Cluster.start();
    const { nodes } = cluster;
    services = await Promise.all(nodes.map((_, index) => Service.start([...nodes.slice(index), ...nodes.slice(0, index)])));
  });
  after(async () => {
    for (const { row } of combinations) row.write();
    await Promise.all(combinations.map(({ stage }) => stage?.stop()));
    for (const service of services) service.stop();
    await cluster?.stop();
  });

  for (const { client, mode, name, row } of combinations.filter(({ client }) => wanted.length > 0 || WITH_FEATURES.includes(client.id))) {
    const counted = (title, body) => test(title, row.counts(title, body));
    describe(`${name}: features`, () => {
      let stage;
      after(() => stage?.stop());

      counted('two servers on two nodes find each other', async () => {
        stage = await TwoServers.start(broker, client, mode);
      });
      for (const [feature, run] of Object.entries(features)) counted(feature, () => run(stage));
      counted('all server processes are still running', () => stage.assertUnharmed());
    });
  }

  describe('three servers on three nodes', () => {
    for (const combination of combinations) {
      const start = async () => {
        combination.stage = await ThreeServers.start(broker, combination.client, combination.mode);
        await combination.stage.everythingWorks();
      };
      test(combination.name, combination.row.counts('three servers on three nodes', start));
    }
  });

  outage('a follower is killed', async (attempt) => {
    const leader = await cluster.leader();
    return killUnderLoad(cluster.nodes.find((node) => node !== leader), attempt);
  });
  outage('the leader is killed', async (attempt) => killUnderLoad(await cluster.leader(), attempt));
  outage('all nodes are restarted, one after the other', async (attempt) => {
    const told = [];
    const left = new Set(cluster.nodes);
    while (left.size > 0) {
      // Preferably one with a connected server: the kills have left a node without any.
      const node = [...left].find((candidate) => services.some((service) => service.uses(candidate))) ?? [...left][0];
      left.delete(node);
      told.push(await restartUnderLoad(node, attempt));
    }
    return told.join('\n  ');
  });

  /**
   * `happen` is an event that affects all combinations at the same time. It calls `attempt(step)` for the work of each, and
   * returns the details. Afterwards one test per combination reports its result.
   */
  function outage(title, happen) {
    describe(title, () => {
      const failures = new Map();
      const attempt = async (step) => {
        await Promise.all(
          combinations.map(async (combination) => {
            if (failures.has(combination)) return;
            await step(combination).catch((error) => {
              failures.set(combination, error);
              combination.requests?.stop();
            });
          }),
        );
      };
      let went = false;
      before(async () => {
        console.log(`${title}:\n  ${await happen(attempt)}`);
        went = true;
      });
      for (const combination of combinations) {
        const judge = async () => {
          assert.ok(went, `the fault was not completed: ${title}`);
          if (failures.has(combination)) throw failures.get(combination);
        };
        test(combination.name, combination.row.counts(title, judge));
      }
    });
  }

  async function killUnderLoad(node, attempt) {
    const isTouched = whoIsOn(node);
    await attempt((combination) => begin(combination, isTouched));
    const killed = performance.now();
    await node.kill();
    const viewChange = cluster.votedOut(node).then(() => performance.now());
    await attempt(async (combination) => {
      beginRequests(combination);
      await end(combination, await viewChange);
    });
    node.start();
    await cluster.complete();
    return `${node.name} was evicted after ${Math.round((await viewChange) - killed)} ms; ${whatBecameOfRequests()}`;
  }

  async function restartUnderLoad(node, attempt) {
    const isTouched = whoIsOn(node);
    await attempt((combination) => begin(combination, isTouched));
    await attempt(async (combination) => void (combination.sendsAgain && beginRequests(combination)));
    const begun = performance.now();
    await node.terminate();
    const ended = performance.now();
    await attempt(async (combination) => void (combination.sendsAgain || beginRequests(combination)));
    node.start();
    await cluster.complete();
    const complete = performance.now();
    await attempt((combination) => end(combination, complete));
    return `${node.name} ended in ${Math.round(ended - begun)} ms and was back after ${Math.round(complete - ended)} ms more; ${whatBecameOfRequests()}`;
  }

  /** Which of the servers A, B and C are connected to the node. */
  function whoIsOn(node) {
    const isTouched = services.map((service) => service.uses(node));
    assert.ok(isTouched.includes(true) && isTouched.includes(false), `some servers are on ${node.name} and some are not`);
    return isTouched;
  }
});

/** Load from every server that may have some. */
async function begin(combination, isTouched) {
  const { stage, mayPublishInOutage } = combination;
  const touched = stage.servers.filter((_, index) => isTouched[index]);
  const untouched = stage.servers.filter((_, index) => !isTouched[index]);
  const traffic = await Traffic.start(stage, mayPublishInOutage ? stage.servers : untouched);
  const errors = await Promise.all(untouched.map((server) => server.ask('connectionErrors')));
  Object.assign(combination, { traffic, touched, untouched, errors, requests: undefined });
}

/**
 * A server whose connection breaks sends requests only if its library sends commands again: when node-redis rejects the count
 * after a serverSideEmit with acknowledgement, the sharded adapter does not catch that either.
 */
function beginRequests(combination) {
  const { stage, untouched, sendsAgain } = combination;
  combination.requests = Requests.begin(stage, sendsAgain ? stage.servers : untouched);
}

/**
 * Waits until everything works again, and checks the messages and requests: no request after the change of the view at `changed`
 * may have failed, except those of a server that has not reconnected yet.
 */
async function end({ stage, sendsAgain, traffic, touched, untouched, errors, requests }, changed) {
  await stage.allServersCounted(PATIENCE);
  const connected = performance.now();
  requests.alsoFrom(touched);
  await eventually('a fetchSockets finds the clients of all servers', () => requests.firstWholeMs !== undefined, PATIENCE);
  await eventually('enough was asked', () => requests.since(Math.max(connected, changed)) >= REQUESTS_SINCE_VIEW, PATIENCE);
  await requests.stop();
  stage.assertUnharmed();
  requests.assertNoneFailedSince(changed, untouched);
  requests.assertNoneFailedSince(Math.max(connected, changed), touched);
  await stage.everythingWorks();
  await traffic.stop();
  traffic.assertComplete(untouched);
  for (const sender of touched) traffic.assertArrived(sender, untouched, { sendsAgain });
  const errorsNow = await Promise.all(untouched.map((server) => server.ask('connectionErrors')));
  assert.deepEqual(errorsNow, errors, 'the servers on the other nodes noticed nothing');
  stage.assertSocketsStayed();
  stage.assertUnharmed();
}

function whatBecameOfRequests() {
  const all = combinations.map(({ requests }) => requests).filter(Boolean);
  const wholes = all.map(({ firstWholeMs }) => firstWholeMs).filter((ms) => ms !== undefined);
  const failed = all.flatMap(({ failuresMs }) => failuresMs);
  return (
    `the first fetchSockets that found every client was answered after ${Math.min(...wholes)} to ${Math.max(...wholes)} ms; ` +
    (failed.length === 0 ? 'no request failed' : `${failed.length} requests failed, the last one asked after ${Math.max(...failed)} ms`)
  );
}
