// A chat on any number of instances, with Express and Socket.IO. Start it twice, with a broker on localhost:6379, and open both pages:
//
//   npm install ./packages/npm/*.tgz express socket.io @socket.io/redis-adapter
//   PORT=3000 node express.mjs
//   PORT=3001 node express.mjs
//
// instances.mjs starts three instances that need no broker: each has a node inside.

import { createServer } from 'node:http';
import { createAdapter } from '@socket.io/redis-adapter';
import { Broker, connect, drain, reconnectUsers } from 'carillon';
import express from 'express';
import { Server } from 'socket.io';

const { NAME: name, PEER_ADDR: peerAddr, PEERS: peers, SECRET: secret } = process.env;
const broker = peers && (await Broker.start({ name, peerAddr, peers, clusterSecretFile: Buffer.from(secret) }));
await broker?.ready();
const carillon = broker ? broker.client() : connect(process.env.CARILLON ?? 'localhost:6379');
carillon.on('error', (error) => console.error(error.message));

const app = express();
const http = createServer(app);
const io = new Server(http, { adapter: createAdapter(carillon.pub, carillon.sub) });
// The users may have missed events. Without a listener, that would end the process.
carillon.on('gap', () => reconnectUsers(io));

app.get('/', (_request, response) => {
  response.send(`<!doctype html>
    <title>Chat</title>
    <form><input autofocus placeholder="Message"></form>
    <ul></ul>
    <script src="/socket.io/socket.io.js"></script>
    <script>
      const socket = io();
      const input = document.querySelector('input');
      document.querySelector('form').onsubmit = (event) => {
        event.preventDefault();
        socket.emit('say', input.value);
        input.value = '';
      };
      socket.on('said', (text) => {
        document.querySelector('ul').append(Object.assign(document.createElement('li'), { textContent: text }));
      });
    </script>`);
});

io.on('connection', (socket) => {
  socket.on('say', (text) => io.emit('said', text));
});

http.listen(Number(process.env.PORT ?? 3000), () => console.log(`http://localhost:${http.address().port}`));

async function stop() {
  await drain(io, { overMs: 5_000 });
  await carillon.close();
  await broker?.close();
  process.exit(); // a cluster worker would keep running
}
process.once('SIGTERM', stop).once('SIGINT', stop); // PM2 sends SIGINT
