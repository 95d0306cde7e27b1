// Features of Socket.IO, between two servers in this process. Users are at the second one.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { require } from './packages.mjs';
import { eventually } from '../../compat/lib/wait.mjs';

const { Server } = require('socket.io');
const { io: connectUser } = require('socket.io-client');

/** Returns the first server and the users, all in one room. `adapter` makes that of a server. */
async function stage({ adapter, inputs, cleanup }, userCount) {
  const [room, prefix, servers] = [inputs.name(), inputs.name(), []];
  while (servers.length < 2) {
    const io = new Server(createServer(), { adapter: await adapter(prefix, cleanup) });
    servers.push(cleanup.adopt(io, () => io.close()));
    io.on('connection', (socket) => socket.join(room));
    await once(io.httpServer.listen(0, '127.0.0.1'), 'listening');
  }
  const url = `http://127.0.0.1:${servers[1].httpServer.address().port}`;
  const users = Array.from({ length: userCount }, () => connectUser(url, { transports: ['websocket'], forceNew: true }));
  cleanup.defer(() => users.forEach((user) => user.close()));
  await eventually('the first server sees all users', async () => (await servers[0].in(room).fetchSockets()).length === userCount);
  return { room: servers[0].in(room), users };
}

const emit = {
  name: 'emit to a room',
  unit: 'bytes',
  sizes: [100, 65_000, 650_000],
  async prepare(given) {
    const [{ room, users: [user] }, text] = [await stage(given, 1), given.inputs.text(given.size)];
    return async () => {
      const received = new Promise((resolve) => user.once('news', resolve));
      room.emit('news', text);
      assert((await received) === text);
    };
  },
};

const fetchSockets = {
  name: 'fetchSockets',
  unit: 'users',
  sizes: [10, 100],
  async prepare(given) {
    const { room, users } = await stage(given, given.size);
    return async () => assert.equal((await room.fetchSockets()).length, users.length);
  },
};

const emitWithAck = {
  name: 'emitWithAck',
  unit: 'users',
  sizes: [10, 100],
  async prepare(given) {
    const { room, users } = await stage(given, given.size);
    for (const user of users) user.on('question', (answer) => answer('yes'));
    return async () => assert.equal((await room.timeout(5_000).emitWithAck('question')).length, users.length);
  },
};

export const socketIo = [emit, fetchSockets, emitWithAck];
