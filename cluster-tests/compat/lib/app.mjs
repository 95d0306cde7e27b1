// One Socket.IO server process: `node app.mjs CLIENT MODE BROKER_PORT PREFIX`, controlled over IPC by lib/server.mjs. The
// variables BROKER_USERNAME and BROKER_PASSWORD make it log in, and RECOVERY lets clients resume their session at any server.
//
// It is set up as in the adapter's documentation, and deliberately has no handler for unhandled rejections: if the broker makes a
// promise inside the adapter fail, this process exits, like its users' processes.

import { createServer } from 'node:http';
import { once } from 'node:events';
import { Server } from 'socket.io';
import { adapters, ownAdapter, predecessor, streamsAdapters } from './adapters.mjs';
import { clientById, openPair } from './clients.mjs';
import { operations } from './operations.mjs';

const [clientId, mode, brokerPort, prefix] = process.argv.slice(2);

const { BROKER_USERNAME: username, BROKER_PASSWORD: password } = process.env;
const client = clientById(clientId);
const options = username ? { ...client.options, username, password } : client.options;

const connectionErrors = [];
const { publisher, subscriber } = await openPair({ ...client, options }, Number(brokerPort), (error) => {
  connectionErrors.push(error.message);
});

const http = createServer();
const io = new Server(http, {
  adapter: { ...adapters, ...ownAdapter, ...predecessor, ...streamsAdapters }[mode].create(publisher, subscriber, prefix),
  connectionStateRecovery: process.env.RECOVERY ? {} : undefined,
  serveClient: false,
});

const serverSideEvents = [];
const app = { io, publisher, serverSideEvents, connectionErrors };
for (const namespace of ['/', '/chat']) {
  // Without a promise, Carillon's adapter would end the sessions of the last 10 s at a kill.
  io.of(namespace).on('connection', async (socket) => {
    socket.data.name = socket.handshake.auth.name;
  });
  for (const event of ['note', 'question']) {
    io.of(namespace).on(event, (...args) => {
      const answer = typeof args.at(-1) === 'function' ? args.pop() : undefined;
      serverSideEvents.push({ namespace, event, args });
      if (event === 'question') answer(`answer from ${process.pid}`);
    });
  }
}

http.listen(0, '127.0.0.1');
await once(http, 'listening');

process.on('message', async ({ id, operation, args }) => {
  try {
    process.send({ id, result: await operations[operation](app, args) });
  } catch (error) {
    process.send({ id, error: error.message, responses: error.responses });
  }
});
process.on('disconnect', () => process.exit(0)); // the parent process is gone
process.send({ listening: http.address().port });
