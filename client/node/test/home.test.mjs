// The client meets the sidecars at their node.

import assert from 'node:assert/strict';
import dns from 'node:dns/promises';
import { after, before, describe, test } from 'node:test';
import { Cluster } from '../../../cluster-tests/compat/lib/cluster.mjs';
import { Proxy } from '../../../cluster-tests/compat/lib/proxy.mjs';
import { eventually, within } from '../../../cluster-tests/compat/lib/wait.mjs';
import { connect } from '../dist/index.js';

const WAIT = { timeoutMs: 30_000 };
const addressOf = ({ clientPort }) => `127.0.0.1:${clientPort}`;

/** A client that subscribes to the test's channel. `talkUntil` publishes numbers and expects each once, until a condition holds. */
async function user(t, addresses, options) {
  const { pub, sub } = connect(addresses, options).on('error', () => {});
  t.after(() => [pub.disconnect(), sub.disconnect()]);
  const heard = [];
  await Promise.all([sub.on('message', (_, text) => heard.push(Number(text))).subscribe(t.name), pub.ping()]);
  let count = 0;
  const talkUntil = async (what, isDone) => {
    await eventually(what, () => pub.publish(t.name, (count += 1)).then(isDone), WAIT);
    await eventually('all have arrived', () => heard.length >= count, WAIT);
    assert.deepEqual(heard, Array.from({ length: count }, (_, index) => index + 1));
  };
  return { pub, sub, heard, talkUntil };
}

describe('the home', () => {
  let cluster;
  before(async () => (cluster = await Cluster.start()));
  after(() => cluster?.stop());

  /** A load balancer that takes its `nodes` in turn. It closes both directions when the client closes one. */
  async function balancerOf(t, nodes) {
    const balancer = { nodes, accepted: 0 };
    const choose = () => balancer.nodes[(balancer.accepted += 1) % balancer.nodes.length].clientPort;
    balancer.proxy = await new Proxy().listen(choose);
    t.after(() => balancer.proxy.stop());
    return balancer;
  }
  const follower = (home) => cluster.nodes.find((node) => node !== home);
  const isOnlyAt = ({ proxy }, node) => proxy.targets.join() === [node.clientPort, node.clientPort].join();

  test('new clients see one order from their first message', async (t) => {
    const list = cluster.nodes.map(addressOf);
    const { proxy } = await balancerOf(t, cluster.nodes);
    const users = await Promise.all([list, list, proxy.address].map((addresses) => user(t, addresses)));
    for (let round = 0; round < 200; round += 1) await Promise.all(users.map(({ pub }, index) => pub.publish(t.name, index)));
    await eventually('all have arrived', () => users.every(({ heard }) => heard.length === 600), WAIT);
    for (const { heard } of users) assert.deepEqual(heard, users[0].heard);
  });

  test('a client works elsewhere until it can reach the home', async (t) => {
    const home = await cluster.leader();
    const balancer = await balancerOf(t, [follower(home)]);
    const { talkUntil } = await user(t, balancer.proxy.address);
    const { accepted } = balancer;
    await talkUntil('it has searched in vain', () => balancer.accepted > accepted);
    balancer.nodes = cluster.nodes;
    await talkUntil('it has moved', () => isOnlyAt(balancer, home));
  });

  test('a search passes a dead node behind a load balancer', async (t) => {
    const home = await cluster.leader();
    // Each of the two connections gets a follower, and then at least one failure.
    const dead = { clientPort: undefined };
    const balancer = await balancerOf(t, [home, follower(home), follower(home), dead, dead, dead, dead, home]);
    const { pub, sub } = await user(t, balancer.proxy.address);
    await eventually('both are there', () => isOnlyAt(balancer, home), WAIT);
    assert.deepEqual([pub.stats.lost, sub.stats.lost], [0, 0]);
  });

  test('the way to the home fails no command, also if none may be repeated', async (t) => {
    const home = await cluster.leader();
    const balancer = await balancerOf(t, [follower(home)]);
    const { pub } = await user(t, balancer.proxy.address, { unanswered: 'fail' });
    balancer.nodes = [home];
    const count = async () => {
      while (pub.stats.lost === 0) await pub.incr('unrepeated');
    };
    await within('the move', Promise.all([count(), count(), count()]), WAIT.timeoutMs);
  });

  test('a search asks the DNS server only once', async (t) => {
    const { clientPort } = follower(await cluster.leader());
    const lookup = t.mock.method(dns, 'lookup', async () => [{ address: '127.0.0.1' }]);
    await user(t, `localhost:${clientPort}`);
    assert.equal(lookup.mock.callCount(), 2, 'one for each connection');
  });

  test('the way to the home does not abort a transaction', async (t) => {
    const home = await cluster.leader();
    const balancer = await balancerOf(t, [follower(home)]);
    const { pub, sub, talkUntil } = await user(t, balancer.proxy.address);
    await pub.call('WATCH', 'watched');
    const { accepted } = balancer;
    balancer.nodes = [home];
    await talkUntil('both were reminded', () => sub.stats.resumed > 0 && balancer.accepted >= accepted + 3);
    assert.deepEqual(await pub.multi().incr('watched').exec(), [[null, 1]]);
    await talkUntil('it has moved', () => isOnlyAt(balancer, home));
  });

  test('a client does not return at once to a home that was silent', async (t) => {
    const balancer = await balancerOf(t, cluster.nodes);
    const { pub, sub, talkUntil } = await user(t, balancer.proxy.address);
    balancer.proxy.holdReplies();
    await talkUntil('it has left', () => pub.stats.lost === 1 && sub.stats.lost === 1);
    const { accepted } = balancer;
    await talkUntil('it has met the home again', () => balancer.accepted > accepted + 24);
    assert.deepEqual([pub.stats.lost, sub.stats.lost], [1, 1]);
  });

  test('clients meet at the next home', async (t) => {
    const { pub, sub, talkUntil } = await user(t, cluster.nodes.map(addressOf));
    const old = await cluster.leader();
    await old.kill();
    await cluster.votedOut(old);
    const home = addressOf(await cluster.leader());
    await talkUntil('both connections are there', () => pub.server === home && sub.server === home);
  });
});
