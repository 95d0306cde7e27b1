// Plain WebSockets on any number of instances: what one client sends, the clients of all instances receive. Start it twice, with a
// broker on localhost:6379, and connect to both ports:
//
//   npm install ./packages/npm/*.tgz ws
//   PORT=3000 node ws.mjs
//   PORT=3001 node ws.mjs

import { connect } from 'carillon';
import { WebSocketServer } from 'ws';

const { pub, sub } = connect(process.env.CARILLON ?? 'localhost:6379');
const server = new WebSocketServer({ port: Number(process.env.PORT ?? 3000) });

server.on('connection', (socket) => {
  socket.on('message', (message) => pub.publish('news', message));
});

sub.on('messageBuffer', (_channel, message) => {
  for (const socket of server.clients) socket.send(message);
});
// The clients may have missed messages. Without a listener, that would end the process.
sub.on('gap', () => {
  for (const socket of server.clients) socket.close(1012, 'messages were lost, connect again');
});
await sub.subscribe('news');
console.log(`http://localhost:${server.address().port}`);
