// A Socket.IO server with recovery and the default settings, in a process that a test kills. This file is also that process.

import { fork } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { Manager } from 'socket.io-client';
import { within } from '../../../../cluster-tests/compat/lib/wait.mjs';
import { Server, load } from './builds.mjs';
import { WAIT_MS_MAX } from './until.mjs';

export const VALUES = {
  since: new Date(5),
  nested: { dates: [new Date(6)], text: new Date(7).toJSON(), bytes: Buffer.from([1]) },
  seen: new Map([['a', new Set([1n])]]),
  numbers: [NaN, Infinity, -0, undefined],
  nothing: undefined,
  pattern: /a/g,
  samples: new Float32Array([0.5]),
  plain: { name: 'ann' },
};

/** `handler` names the listener of `connection`. */
export async function startVictim(t, address, prefix, handler) {
  const child = fork(import.meta.filename, [address, prefix, handler], { execArgv: [] });
  const exited = once(child, 'exit');
  t.after(() => child.kill('SIGKILL'));
  const answer = async () => (await within('the server answers', once(child, 'message'), WAIT_MS_MAX))[0];
  const url = await answer();
  const manager = new Manager(url, { transports: ['websocket'], reconnection: false });
  const ask = (operation) => child.send(operation) && answer();
  return {
    ask,
    /** The users share a connection. */
    async connect(namespaces) {
      const users = namespaces.map((namespace) => ({ client: manager.socket(namespace), news: [] }));
      for (const { client, news } of users) client.on('news', (value) => news.push(value));
      t.after(() => users.forEach(({ client }) => client.close()));
      await Promise.all(users.map(({ client }) => once(client, 'connect')));
      return users;
    },
    /** After the keepers have all that the server knows. */
    async kill() {
      await ask('synchronize');
      const closed = manager.uri === url && once(manager, 'close');
      child.kill('SIGKILL');
      await Promise.all([exited, closed]);
    },
  };
}

async function serve([address, prefix, handler]) {
  const { connect, createAdapter, synchronize } = await load();
  const http = createServer();
  const io = new Server(http, { adapter: createAdapter(connect(address), { prefix, identify: 'no-logins' }), connectionStateRecovery: {}, serveClient: false });
  const database = Promise.withResolvers();
  const handlers = {
    async: async (socket) => socket.join('a'),
    values: async (socket) => Object.assign(socket.data, VALUES),
    callback: (socket) => void database.promise.then(() => socket.join('late')),
    slow: (socket) => database.promise.then(() => socket.join('late')),
  };
  const namespaces = [io.on('connection', handlers[handler]), io.of('/other')];
  const operations = { callBack: database.resolve, synchronize: () => Promise.all(namespaces.map(synchronize)) };
  process.on('message', async (operation) => process.send(await Promise.resolve(operations[operation]()).then(() => 'done')));
  process.once('disconnect', () => process.exit(1));
  await once(http.listen(0, '127.0.0.1'), 'listening');
  await operations.synchronize();
  process.send(`http://127.0.0.1:${http.address().port}`);
}

if (import.meta.main) await serve(process.argv.slice(2));
