// `carillon trace` beside real Socket.IO servers: on one node, on three, and behind sidecars.

import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import { hostname } from 'node:os';
import { after, before, describe, test } from 'node:test';
import { brokerName } from './lib/broker.mjs';
import { clientById } from './lib/clients.mjs';
import { settings } from './lib/settings.mjs';
import { Stage, unique } from './lib/stage.mjs';
import { Trace } from './lib/trace.mjs';
import { eventually } from './lib/wait.mjs';

const require = createRequire(import.meta.url);
const { Emitter } = require('@socket.io/redis-emitter');
const Redis = require('ioredis');

const skip = brokerName === 'redis' && 'Redis has no trace';
/** Longer than what a node keeps, with fields like the adapter's own at both ends. */
const LONG = [{ rooms: ['forged'] }, 'x'.repeat(5_000), { rooms: ['forged'], nsp: '/forged' }];
const BINARY = Buffer.from([0, 255]);

/** Two servers, and a user in the room `lobby` at the second one. */
async function startApplication(context, broker, mode) {
  const stage = new Stage(broker, clientById(mode === 'carillon' ? mode : 'ioredis6'), mode);
  context.after(() => stage.stop());
  await stage.startServers(2);
  const user = await stage.connect('user', stage.servers[1]);
  await stage.ready();
  await stage.join('lobby', user);
  return { stage, user, server: stage.servers[0] };
}

function connect(context, broker, options) {
  const client = new Redis({ host: '127.0.0.1', port: broker.portOf(0), connectionName: 'worker', ...options });
  context.after(() => client.disconnect());
  return client;
}

/** What each adapter's trace shows about the usual mistakes. */
const mistakes = {
  async classic(context, { broker, trace, stage }) {
    new Emitter(connect(context, broker), { key: 'wrong' }).to('lobby').emit('other key');
    const { nobody, nearest, sender, rooms } = await trace.line({ event: 'other key' });
    assert.deepEqual([nobody, rooms, nearest], [true, ['lobby'], { kind: 'pattern', name: `${stage.prefix}#/#*` }]);
    assert.match(sender.label, /^worker@/);

    new Emitter(connect(context, broker), { key: stage.prefix }).of('/chats').emit('other namespace');
    assert.equal((await trace.line({ namespace: '/chats' })).nearest.name, `${stage.prefix}#/chat#*`);
  },

  async 'sharded dynamic'(context, { broker, trace, stage, server }) {
    const lobby = { kind: 'shard channel', name: `${stage.prefix}#/#lobby#` };
    new Emitter(connect(context, broker), { key: stage.prefix }).to('lobby').emit('classic emitter');
    await server.ask('emit', { to: ['Lobby'], event: 'other room' });
    for (const event of ['classic emitter', 'other room']) assert.deepEqual((await trace.line({ event })).nearest, lobby);
  },

  async streams(context, { broker, trace, stage }) {
    const name = `${stage.prefix}-stream`;
    await connect(context, broker, { db: 1 }).xadd(name, '*', 'field', 'value');
    assert.deepEqual((await trace.line({ name, database: 1 })).nearest, { kind: 'stream', name, database: 0 });
  },
};

for (const { setting, start, hasSidecars } of settings) {
  describe(`a trace with ${setting}`, { skip }, () => {
    let broker;
    before(async () => (broker = await start()));
    after(() => broker?.stop());

    for (const mode of ['classic', 'sharded dynamic', 'streams', ...(hasSidecars ? [] : ['carillon'])]) {
      test(`${mode}: past and new events, and mistakes`, async (context) => {
        const { stage, user, server } = await startApplication(context, broker, mode);
        const [past, long, binary, live, room] = ['past', 'long', 'binary', 'live', 'room'].map(unique);
        const where = { namespace: '/chat', to: ['a', 'b'], except: ['c'] };
        await server.ask('emit', { ...where, event: long, args: LONG });
        await server.ask('emit', { ...where, event: binary, args: [Buffer.alloc(5_000)] });
        await server.ask('emit', { to: ['lobby'], event: past, args: ['private'] });
        await user.got(past);

        const trace = await Trace.start(context, broker.asked);
        const line = await trace.line({ event: past });
        const receivers = mode === 'streams' ? line.unconfirmed : line.receivers;
        assert.deepEqual([line.call, line.namespace, line.rooms, line.nobody], ['emit', '/', ['lobby'], false]);
        assert.equal(new Set(receivers.map(({ addr }) => addr)).size, mode === 'sharded dynamic' ? 1 : 2);
        for (const { label, addr } of [line.sender, ...receivers]) assert.equal(label, hasSidecars ? `${hostname()}/${addr}` : addr);
        assert.doesNotMatch(JSON.stringify(trace.lines), /private|forged/);
        for (const event of [long, binary]) {
          const { namespace, rooms, except, bytes } = await trace.line({ event });
          assert.deepEqual({ namespace, to: rooms, except }, where);
          assert.ok(bytes > 5_000);
        }

        const filtered = await Trace.start(context, broker.asked, room, '--payloads');
        assert.deepEqual(await server.ask('fetchSockets', { to: [room] }), [], 'no count includes a trace');
        await server.ask('emit', { to: [room], event: live, args: [...LONG, BINARY] });
        assert.deepEqual((await filtered.line({ event: live })).arguments.slice(0, -1), LONG);
        assert.deepEqual(filtered.lines.flatMap(({ call }) => call ?? []), ['fetchSockets', 'emit']);

        await mistakes[mode]?.(context, { broker, trace, stage, server });
        stage.assertUnharmed();
      });
    }

    if (!hasSidecars) return;
    test('no event counts as lost while a sidecar changes its node', async (context) => {
      const { user, server } = await startApplication(context, broker, 'sharded dynamic');
      const trace = await Trace.start(context, broker.asked, '--event', 'tick', '--payloads');
      const tick = (number) => server.ask('emit', { to: ['lobby'], event: 'tick', args: [number] });
      await tick(0);
      const [{ node: name }] = (await trace.line({ event: 'tick' })).receivers;
      const node = broker.nodes.find((node) => node.name === name);

      const killed = node.kill();
      for (let number = 1; number < 200; number++) await tick(number);
      await killed;
      await server.ask('emit', { to: ['lobby'], event: 'last' });
      await user.got('last');
      await trace.line({ notice: 'missing', node: name });
      await eventually('the trace has the last tick', () => trace.lines.some((line) => line.arguments?.[0] === 199));
      assert.deepEqual(trace.lines.filter(({ nobody }) => nobody), []);

      // The node's records are lost. A trace that starts later must say so, too.
      trace.lines.length = 0;
      node.start();
      await trace.line({ notice: 'started', node: name });
      await (await Trace.start(context, broker.asked)).line({ notice: 'started', node: name });
    });
  });
}
