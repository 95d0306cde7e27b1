// A chat with login, rooms, recovery and deployments without a loss. Start it twice, with a broker on localhost:6379 or at the address
// in CARILLON. The folder `packages` is that of a release (docs/INSTALL.md).
//
//   npm install ./packages/npm/*.tgz express socket.io
//   SECRET=change-me PORT=3000 node server.mjs
//   SECRET=change-me PORT=3001 node server.mjs

import { createServer } from 'node:http';
import { fileURLToPath } from 'node:url';
import { connect, drain } from 'carillon';
import { createAdapter } from 'carillon/adapter';
import express from 'express';
import { Server } from 'socket.io';
import { roomsOf, tokenOf, userOf } from './accounts.mjs';

const carillon = connect(process.env.CARILLON ?? 'localhost:6379');
carillon.on('unrecovered', ({ reason }) => console.log(`a user starts a new session: ${reason}`));

const app = express().use(express.static(fileURLToPath(new URL('public', import.meta.url))));
app.post('/login/:name', (request, response) => response.json({ token: tokenOf(request.params.name) }));

const http = createServer(app);
const io = new Server(http, {
  // A session continues for the same name, also with a fresh token.
  adapter: createAdapter(carillon, { identify: (socket) => socket.data.user.name }),
  connectionStateRecovery: {},
});

io.use((socket, next) => {
  socket.data.user = userOf(socket.handshake.auth.token);
  next(socket.data.user ? undefined : new Error('please log in'));
});

io.on('connection', async (socket) => {
  // Listeners belong to a socket, so a recovered user needs them, too.
  socket.on('say', (message, done) => {
    const { id, room, text } = message ?? {};
    const isValid = socket.rooms.has(room) && typeof id === 'string' && typeof text === 'string';
    if (isValid) io.to(room).emit('said', { id, room, user: socket.data.user.name, text });
    // The browser repeats its request until it gets this answer.
    if (typeof done === 'function') done({ isValid });
  });
  if (socket.recovered) return;
  const rooms = await roomsOf(socket.data.user);
  await socket.join(rooms);
  socket.emit('state', { rooms });
});

http.listen(Number(process.env.PORT ?? 3000), () => console.log(`http://localhost:${http.address().port}`));

async function stop() {
  await drain(io);
  await carillon.close();
  process.exit();
}
process.once('SIGTERM', stop).once('SIGINT', stop);
