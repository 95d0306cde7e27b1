// Carillon's own adapter: all features of the official ones, with and without connection state recovery, and its additional features.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { after, before, describe, test } from 'node:test';
import { features } from './features/all.mjs';
import { Broker, brokerName } from './lib/broker.mjs';
import { clientById } from './lib/clients.mjs';
import { Cluster } from './lib/cluster.mjs';
import { Listener } from './lib/listener.mjs';
import { SocketIoServer } from './lib/server.mjs';
import { Service } from './lib/service.mjs';
import { TwoServers, unique } from './lib/two-servers.mjs';
import { eventually, within } from './lib/wait.mjs';
import { SEED, randomFrom } from '../../client/node/test/lib/random.mjs';

const SERVERS = 3;
const USERS = 6;
const STEPS = Number(process.env.STEPS ?? 12);

const client = clientById('carillon');

let broker;
before(async () => (broker = await Broker.start()));
after(() => broker?.stop());

for (const recovery of ['', '1']) {
  describe(`the adapter ${recovery ? 'with' : 'without'} recovery`, () => {
    let stage;
    before(async () => {
      process.env.RECOVERY = recovery;
      stage = await TwoServers.start(broker, client, 'carillon');
    });
    after(async () => {
      delete process.env.RECOVERY;
      await stage?.stop();
    });

    for (const [feature, run] of Object.entries(features)) test(feature, () => run(stage));
    test('all server processes are still running', () => stage.assertUnharmed());

    test('requests do not wait for a killed server', async () => {
      // The killed server is still counted, and will not respond.
      stage.B.pause();
      const asked = performance.now();
      const found = stage.A.ask('fetchSockets');
      await new Promise((resolve) => setTimeout(resolve, 100));
      await stage.B.stop();
      assert.deepEqual((await found).map((socket) => socket.data.name).sort(), ['a1', 'a2']);
      assert.ok(performance.now() - asked < 3_000, 'the official adapters wait for 5 s');
      await stage.serversCounted(stage.A, '/', 1);
    });
  });
}

describe('connection state recovery', () => {
  let stage;
  before(async () => {
    process.env.RECOVERY = '1';
    stage = await TwoServers.start(broker, client, 'carillon');
  });
  after(async () => {
    delete process.env.RECOVERY;
    await stage?.stop();
  });

  /** Disconnects a client with `leave`, emits events, and connects the client to another server. */
  async function isComplete(listener, leave, server, others) {
    const [event, room] = [unique('tick'), unique('room')];
    const emit = (number) => others.ask('emit', { event, args: [number], to: number % 2 === 0 ? [room] : [] });
    await stage.join(room, listener);
    await emit(1);
    await listener.got(event);
    await leave();
    for (let number = 2; number <= 50; number += 1) await emit(number);
    const { socket } = listener;
    socket.io.uri = server.url;
    const connected = once(socket, 'connect');
    socket.connect();
    await within('connected again', connected);
    assert.ok(socket.recovered, 'the state is restored');
    await emit(51);
    const numbers = () => listener.numbers(event);
    await eventually('all have arrived', () => numbers().includes(51));
    assert.deepEqual(numbers(), Array.from({ length: 51 }, (_, index) => index + 1));
    const { data, rooms } = (await server.ask('fetchSockets')).find(({ id }) => id === socket.id);
    assert.deepEqual([data.name, rooms.includes(room)], [listener.name, true]);
  }

  test('at another server after a broken connection', async () => {
    await isComplete(
      stage.b1,
      async () => {
        const disconnected = once(stage.b1.socket, 'disconnect');
        stage.b1.socket.io.engine.close();
        await disconnected;
      },
      stage.A,
      stage.A,
    );
  });

  test('at another server after their own was killed', async () => {
    await isComplete(
      stage.b2,
      async () => {
        const disconnected = once(stage.b2.socket, 'disconnect');
        await stage.B.stop();
        await disconnected;
      },
      stage.A,
      stage.A,
    );
  });
});

test(`clients that change servers miss no event while servers and nodes are killed (SEED=${SEED})`, { skip: brokerName === 'redis' && 'redis-server has no such cluster' }, async () => {
  const random = randomFrom(SEED);
  const prefix = unique('roaming');
  process.env.RECOVERY = '1';
  const events = new Map();
  const cluster = await Cluster.start();
  const { nodes } = cluster;
  const services = await Promise.all(nodes.map((_, index) => Service.start([...nodes.slice(index), ...nodes.slice(0, index)])));
  const start = async (index) => {
    const server = await SocketIoServer.start(client.id, 'carillon', services[index].port, prefix);
    const event = unique('tick');
    events.set(server, event);
    // Its clients receive events from its first one on.
    await eventually('it counts all servers', async () => (await server.ask('serverCount', { namespace: '/' })) === SERVERS);
    await server.ask('startTicking', { event, everyMs: 5 });
    return server;
  };
  const servers = [];
  let users = [];
  try {
    servers.push(...(await Promise.all(Array.from({ length: SERVERS }, (_, index) => start(index)))));
    users = await Promise.all(Array.from({ length: USERS }, (_, index) => Listener.connect(`user ${index}`, servers[index % SERVERS].url)));
    const places = users.map((_, index) => index % SERVERS);
    for (const user of users) for (const event of events.values()) await user.got(event);
    const firsts = users.map((user) => new Map([...events.values()].map((event) => [event, user.received.find((entry) => entry.event === event).args[0]])));

    for (let step = 0; step < STEPS; step += 1) {
      if (step % 6 === 5) {
        const node = nodes[random(nodes.length)];
        await node.kill();
        node.start();
        await cluster.complete();
      }
      const [index, one, kills] = [random(SERVERS), random(USERS), step % 4 === 3];
      const leaving = users.filter((_, user) => (kills ? places[user] === index : user === one));
      const left = leaving.map(({ name, socket }) => within(`${name} is disconnected`, once(socket, 'disconnect')));
      if (kills) await servers[index].stop();
      else for (const { socket } of leaving) socket.io.engine.close();
      await Promise.all(left);
      if (kills) servers[index] = await start(index);
      for (const user of leaving) {
        const { name, socket } = user;
        const place = random(SERVERS);
        places[users.indexOf(user)] = place;
        socket.io.uri = servers[place].url;
        const connected = once(socket, 'connect');
        socket.connect();
        await within(`${name} connected again`, connected);
        assert.ok(socket.recovered, `${name} has its state back in step ${step}`);
      }
    }

    for (const [server, event] of events) {
      const last = servers.includes(server) ? await server.ask('stopTicking') : 0;
      for (const [index, user] of users.entries()) {
        const numbers = () => user.numbers(event);
        await eventually(`${user.name} got the last event`, () => last === 0 || numbers().includes(last));
        const first = firsts[index].get(event) ?? 1;
        const jumps = [first - 1, ...numbers()].flatMap((number, at, all) => (at > 0 && number !== all[at - 1] + 1 ? [`${number} after ${all[at - 1]}`] : []));
        assert.deepEqual(jumps, [], `${user.name} got each event of ${event} once and in order`);
      }
    }
  } finally {
    delete process.env.RECOVERY;
    for (const user of users) user.close();
    await Promise.all(servers.map((server) => server.stop()));
    for (const service of services) service.stop();
    await cluster.stop();
  }
});
