// What a client keeps when its node hangs, stops or loses packets.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { after, before, describe, test } from 'node:test';
import { setTimeout as pause } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { Broker } from '../../../cluster-tests/compat/lib/broker.mjs';
import { Cluster } from '../../../cluster-tests/compat/lib/cluster.mjs';
import { Proxy } from '../../../cluster-tests/compat/lib/proxy.mjs';
import { eventually, within } from '../../../cluster-tests/compat/lib/wait.mjs';
import { connectorTo } from '../dist/connector.js';
import { connect } from '../dist/index.js';
import { SILENCE_MS } from '../dist/vitals.js';

/** Only the node's reports can end a connection within a test. */
const OPTIONS = { silenceMsMax: 600_000 };
const WAIT_MS_MAX = 30_000;

function open(t, addresses, options) {
  const carillon = connect(addresses, { ...OPTIONS, ...options }).on('error', () => {});
  t.after(() => [carillon.pub.disconnect(), carillon.sub.disconnect()]);
  return carillon;
}

describe('moves', { concurrency: true }, () => {
  let broker;
  before(async () => (broker = await Broker.start()));
  after(() => broker?.stop());

  async function throughProxy(t, options) {
    const proxy = await Proxy.start(t, broker.port);
    const { pub, sub } = open(t, proxy.address, options);
    await eventually('both are connected', () => pub.status === 'ready' && sub.status === 'ready', { timeoutMs: WAIT_MS_MAX });
    return { proxy, pub, sub };
  }
  const isStored = (key, value) => eventually(`${key} is ${value}`, async () => String(await broker.command('GET', key)) === value);

  for (const fault of ['holdReplies', 'loseCommands']) {
    test(`a client leaves a connection with one working direction: ${fault}`, async (t) => {
      const { proxy, pub } = await throughProxy(t);
      proxy[fault]();
      const replies = Promise.all([pub.get(fault), pub.incr(fault), pub.get(fault), pub.incr(fault)]);
      assert.deepEqual(await within('the replies', replies, WAIT_MS_MAX), [null, 1, '1', 2]);
    });
  }

  test('a client stays while no other node answers', async (t) => {
    const { proxy, pub } = await throughProxy(t);
    proxy.stall();
    const published = pub.publish('stalled', 'once');
    await pause(SILENCE_MS + 1_000);
    proxy.heal();
    await published;
    assert.equal(pub.stats.lost, 0);
  });

  test("the client's own commands do not change the numbers of repeated ones", async (t) => {
    const { proxy, sub } = await throughProxy(t);
    await sub.subscribe('left');
    proxy.holdReplies();
    const replies = [sub.incr('mixed'), sub.unsubscribe('left'), sub.incr('mixed')];
    await isStored('mixed', '2');
    assert.deepEqual([await replies[0], await replies[2], await sub.incr('mixed')], [1, 2, 3]);
  });

  test('a transaction after WATCH gets its first reply, or is aborted if it has not run', async (t) => {
    const { proxy, pub } = await throughProxy(t);
    for (const [fault, expected] of Object.entries({ holdReplies: [[null, 1]], loseCommands: null })) {
      await pub.call('WATCH', 'watched');
      proxy[fault]();
      assert.deepEqual(await pub.multi().incr('watched').exec(), expected);
    }
    assert.equal(await pub.get('watched'), '1');
  });

  test('a change that has run does not expire as an unsent one', async (t) => {
    const { proxy, pub } = await throughProxy(t, { queueMsMax: 1_000 });
    proxy.holdReplies();
    const failed = assert.rejects(pub.incr('expired'), { code: 'UNANSWERED' });
    await isStored('expired', '1');
    proxy.cut();
    await failed;
  });

  test('a close without a broker does not wait for queueMsMax', async (t) => {
    const { proxy, pub } = await throughProxy(t, { queueMsMax: 600_000 });
    proxy.cut();
    await eventually('the client notices it', () => pub.status !== 'ready');
    const failed = assert.rejects(pub.publish('closing', ''), { code: 'CLOSED' });
    await within('the close', Promise.all([pub.quit(), failed]), WAIT_MS_MAX);
  });

  test('a command that ends every connection fails, and the next ones run', async (t) => {
    const { pub } = open(t, `127.0.0.1:${broker.port}`, { replyBytesMax: 100_000, queueMsMax: 600_000 });
    await pub.set('long', 'x'.repeat(200_000));
    for (const [command, message] of [[['GETSET', 'long', 'short'], /100000/], [['POST', '/'], /the server closed/]]) {
      const failed = assert.rejects(pub.call(...command), { code: 'UNANSWERED', message });
      assert.equal(await within('the next reply', pub.incr(`after ${command[0]}`), WAIT_MS_MAX), 1);
      await failed;
    }
  });

  test('a room that is joined during a hang begins at the join', async (t) => {
    const proxy = await Proxy.start(t, broker.port);
    const client = new Redis({ Connector: connectorTo(proxy.address, OPTIONS) });
    t.after(() => client.disconnect());
    await client.subscribe('lobby');
    proxy.loseCommands();
    proxy.holdReplies();
    await broker.command('PUBLISH', 'room', 'before');
    // A node knows the time of the join only to a round trip.
    await pause(500);
    const heard = Promise.all([once(client, 'message'), client.subscribe('room')]);
    await broker.command('PUBLISH', 'room', 'early');
    assert.deepEqual(await within('the message', heard, WAIT_MS_MAX), [['room', 'early'], 2]);
  });

  test('the backoff of an outage does not delay the search for missed messages', async (t) => {
    let { port } = broker;
    const [proxy, empty] = await Promise.all([new Proxy().listen(() => port), Broker.start()]);
    t.after(() => Promise.all([proxy.stop(), empty.stop()]));
    const { sub } = open(t, proxy.address, { backoffMsMin: 10, backoffMsMax: 600_000 });
    await sub.subscribe('outage');
    const delays = [];
    sub.on('reconnecting', (delay) => delays.push(delay));
    proxy.cut();
    await eventually('the backoff has grown', () => delays.at(-1) > 100, { timeoutMs: WAIT_MS_MAX });
    port = empty.port;
    proxy.heal();
    await within('a gap', once(sub, 'gap'), WAIT_MS_MAX);
    assert.ok(delays.at(-1) <= 10, `the delays are ${delays}`);
  });

  test('a counter and its subscriber notice no hang, stop or kill of their node', async (t) => {
    const cluster = await Cluster.start();
    t.after(() => cluster.stop());
    const { pub, sub } = open(t, cluster.nodes.map(({ clientPort }) => `127.0.0.1:${clientPort}`));
    const heard = [];
    await sub.on('message', (_, number) => heard.push(Number(number))).subscribe('numbers');
    let count = 0;
    const step = async () => {
      count += 1;
      const replies = await Promise.all([pub.incr('count'), pub.publish('numbers', count), pub.call('PUBSUB', 'NUMSUB', 'numbers')]);
      assert.deepEqual([replies[0], replies[2]], [count, ['numbers', 1]]);
    };
    await step();
    for (const [fault, client] of [['pause', pub], ['terminate', pub], ['pause', sub], ['kill', pub]]) {
      const { server } = client;
      const node = cluster.nodes.find(({ clientPort }) => server.endsWith(`:${clientPort}`));
      const ended = node[fault]();
      while ((client.server ?? server) === server) await step();
      await ended;
      node[fault === 'pause' ? 'resume' : 'start']();
      await cluster.outlastLeases();
      await cluster.complete();
      await step();
    }
    await eventually('all have arrived', () => heard.length >= count);
    assert.deepEqual(heard, Array.from({ length: count }, (_, index) => index + 1));
  });
});
