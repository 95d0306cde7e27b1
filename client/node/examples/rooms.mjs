// A server for many instances: it receives only the events of its users' rooms, counts users, and stops without losing one.
//
//   npm install ./packages/npm/*.tgz socket.io
//   PORT=3000 node rooms.mjs
//
// A client connects with io("http://localhost:3000", { auth: { room: "lobby" }, reconnectionDelay: 300 }), and emits "say".

import { createServer } from 'node:http';
import { connect, drain } from 'carillon';
import { createAdapter, watchUsers } from 'carillon/adapter';
import { Server } from 'socket.io';

const ROOMS = ['lobby', 'help', 'games'];

const carillon = connect(process.env.CARILLON ?? 'localhost:6379');
const http = createServer();
const io = new Server(http, {
  // With a login, `identify` is a function that returns the user's id.
  adapter: createAdapter(carillon, { subscriptionMode: 'dynamic', counts: true, identify: 'no-logins' }),
  connectionStateRecovery: {},
});

for (const room of ROOMS) watchUsers(io, room, (users) => io.local.to(room).emit('users', users));

io.on('connection', async (socket) => {
  socket.on('say', (text) => io.to(socket.data.room).emit('said', text));
  if (socket.recovered) return;
  socket.data.room = ROOMS.find((room) => room === socket.handshake.auth.room) ?? ROOMS[0];
  await socket.join(socket.data.room);
  socket.emit('welcome');
});

http.listen(Number(process.env.PORT ?? 3000), () => console.log(`http://localhost:${http.address().port}`));

async function stop() {
  await drain(io, { overMs: 10_000 });
  await carillon.close();
  process.exit(); // a cluster worker would keep running
}
process.once('SIGTERM', stop).once('SIGINT', stop); // PM2 sends SIGINT
