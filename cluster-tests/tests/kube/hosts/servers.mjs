// Two Socket.IO servers for each client library, connected by the code on a page of the manual. They answer like the chat demo.
// Prints their addresses as a line of JSON.
//
//   node servers.mjs PAGE

import { once } from 'node:events';
import { readFileSync, statSync } from 'node:fs';
import { createServer } from 'node:http';
import { createRequire } from 'node:module';

statSync('/run/carillon-kubernetes'); // Outside of the test's cluster, the names could lead anywhere.
const require = createRequire(new URL('../../../compat/', import.meta.url));
const { createAdapter } = require('@socket.io/redis-adapter');
const { Server } = require('socket.io');
const { connect } = require('../../client/node');
const { Connector } = require('../../client/node/dist/connector.js');
const AsyncFunction = (async () => {}).constructor;
const page = readFileSync(process.argv[2], 'utf8');
const login = { username: 'carillon-app', password: process.env.REDIS_PASSWORD };

/** Runs the code below a heading, with these values in place of its imports. */
function documented(heading, imports) {
  const code = page.split(`\n### ${heading}\n`)[1].split(/```(?:js)?\n/)[1].replaceAll(/^import .*/gm, '');
  return () => new AsyncFunction(...Object.keys(imports), `${code}; return [pubClient, subClient];`)(...Object.values(imports));
}

const libraries = {
  'ioredis 5': documented('ioredis', { Redis: require('ioredis').Redis }),
  'ioredis 6': documented('ioredis', { Redis: require('ioredis6').Redis }),
  'node-redis 6': documented('node-redis', { createClient: require('redis6').createClient }),
  'carillon Connector': () => [0, 1].map(() => new (require('ioredis6').Redis)({ host: 'carillon', ...login, Connector })),
};
// Several, because the Service leads only every third attempt to a dead host.
for (const number of [1, 2, 3]) {
  libraries[`carillon ${number}`] = () => {
    const { pub, sub } = connect('carillon:6379', login);
    return [pub, sub];
  };
}

async function serve(key, library) {
  const clients = await library();
  for (const client of clients) client.setMaxListeners(0);
  const http = createServer();
  const io = new Server(http, { adapter: createAdapter(...clients, { key }) });
  // A namespace subscribes. node-redis rejects that when the connection is lost, which ended the process.
  if (key.startsWith('node-redis')) setInterval(() => io.of(`/${Date.now()}`), 2_000);
  io.on('connection', (socket) => {
    socket.on('enter', ({ rooms }, acknowledge) => {
      socket.join(rooms);
      acknowledge({ ok: true });
    });
    socket.on('say', ({ room, text }, acknowledge) => {
      io.to(room).emit('message', { text });
      acknowledge({ ok: true });
    });
  });
  await once(http.listen(0, '127.0.0.1'), 'listening');
  return `127.0.0.1:${http.address().port}`;
}

const addresses = {};
for (const [name, library] of Object.entries(libraries)) addresses[name] = [await serve(name, library), await serve(name, library)];
console.log(JSON.stringify(addresses));
