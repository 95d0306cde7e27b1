// Rooms that come and go: no change of subscriptions waits for later changes, or for a reply that it does not need.

import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { Server } from 'socket.io';
import { Broker } from '../../../cluster-tests/compat/lib/broker.mjs';
import { LoneRedis } from '../../../cluster-tests/compat/lib/node.mjs';
import { Proxy } from '../../../cluster-tests/compat/lib/proxy.mjs';
import { RespConnection } from '../../../cluster-tests/compat/lib/resp.mjs';
import { eventually, within } from '../../../cluster-tests/compat/lib/wait.mjs';
import { createAdapter } from '../dist/adapter.js';
import { connectorTo } from '../dist/connector.js';
import { connect } from '../dist/index.js';
import { FakeServer } from './lib/fake-server.mjs';
import { SEED, randomFrom } from './lib/random.mjs';

function open(t, address) {
  const carillon = connect(address, { backoffMsMin: 1, backoffMsMax: 10 }).on('error', () => {}).on('gap', () => {});
  t.after(() => [carillon.pub, carillon.sub].map((client) => client.disconnect()));
  return carillon;
}

const SUBSCRIBERS = {
  client: (t, address) => open(t, address).sub,
  Connector: (t, address) => {
    const redis = new Redis({ Connector: connectorTo(address, { backoffMsMin: 1, backoffMsMax: 10 }) }).on('error', () => {});
    t.after(() => redis.disconnect());
    return redis;
  },
};

for (const [brokerName, Kind] of Object.entries({ Carillon: Broker, Redis: LoneRedis })) {
  describe(`at ${brokerName}`, () => {
    let broker, port, direct;
    before(async () => {
      broker = await Kind.start();
      port = broker.port ?? broker.clientPort;
      direct = await RespConnection.open(port);
    });
    after(() => (direct?.close(), broker?.stop()));
    const counted = (name, count) => eventually(`${name} has ${count} subscribers`, async () => (await direct.command('PUBSUB', 'NUMSUB', name))[1] === count);

    for (const [name, subscriber] of Object.entries(SUBSCRIBERS)) {
      test(`${name}: a new room does not wait for rooms that are left`, async (t) => {
        const proxy = await Proxy.start(t, port);
        const sub = subscriber(t, proxy.address);
        await sub.subscribe('old');
        proxy.holdReplies();
        const changes = [];
        for (const [verb, room, count] of [['unsubscribe', 'old', 0], ['subscribe', 'new', 1], ['subscribe', 'old', 1], ['unsubscribe', 'new', 0]]) {
          changes.push(sub[verb](room));
          await counted(room, count);
        }
        proxy.heal();
        await within('the confirmations', Promise.all(changes));
      });

      test(`${name}: random changes and disconnects end in the right rooms (SEED=${SEED})`, async (t) => {
        const proxy = await Proxy.start(t, port);
        const sub = subscriber(t, proxy.address);
        const [random, wanted, heard] = [randomFrom(SEED), new Set(), new Set()];
        const rooms = Array.from({ length: 8 }, (_, index) => `${name}${index}`);
        sub.on('message', (room) => heard.add(room));
        await sub.subscribe('last');
        for (let round = 0; round < 30; round += 1) {
          const changes = [];
          const cutAt = random(60);
          for (let step = 0; step < 30; step += 1) {
            const [joins, some] = [random(2) === 0, [rooms[random(4)], rooms[4 + random(4)]]];
            changes.push(joins ? sub.subscribe(...some) : sub.unsubscribe(...some));
            for (const room of some) wanted[joins ? 'add' : 'delete'](room);
            if (random(3) === 0) await turn();
            if (step !== cutAt) continue;
            proxy.cut();
            proxy.heal();
          }
          await within('the confirmations', Promise.all([...changes, sub.subscribe(`round${round}`)]));
          for (const room of rooms) await counted(room, Number(wanted.has(room)));
          heard.clear();
          for (const room of [...rooms, 'last']) await direct.command('PUBLISH', room, 'x');
          await eventually('the last message came', () => heard.delete('last'));
          assert.deepEqual(heard, wanted);
        }
      });
    }

    test('adapter: a new namespace does not wait for one that is closed', async (t) => {
      const proxy = await Proxy.start(t, port);
      const carillon = open(t, proxy.address);
      const io = new Server({ adapter: createAdapter(carillon) });
      const old = io.of('/old');
      await carillon.sub.subscribe('after the namespaces');
      proxy.holdReplies();
      old.adapter.close();
      io.of('/new');
      await counted('carillon#/new#', 1);
    });
  });
}

test('only the name that ends connections is dropped', async (t) => {
  const server = await FakeServer.start((words, socket) => {
    if (words.includes('guilty')) socket.destroy();
    return words[0] === 'CARILLON' ? '+OK\r\n' : undefined;
  });
  t.after(() => server.stop());
  const { sub } = open(t, server.address);
  await sub.subscribe('first');
  const names = Array.from({ length: 100 }, (_, index) => (index === 50 ? 'guilty' : `room${index}`));
  const results = await within('the results', Promise.allSettled(names.map((name) => sub.subscribe(name))));
  assert.deepEqual(names.filter((_, index) => results[index].status === 'rejected'), ['guilty']);
});
