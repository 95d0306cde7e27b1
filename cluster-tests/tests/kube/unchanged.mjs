// An application that knows only Redis: the official adapter on ioredis and on node-redis, with default options. It answers like the
// chat demo, and prints nothing but errors and reconnects. It runs in the chat's image.

import { createAdapter } from '@socket.io/redis-adapter';
import { Redis } from 'ioredis';
import { createClient } from 'redis';
import { Server } from 'socket.io';

async function serve(key, port, pubClient) {
  const clients = [pubClient, pubClient.duplicate()];
  for (const client of clients) {
    for (const event of ['error', 'reconnecting', 'end']) client.on(event, (cause) => console.log(key, event, cause));
    await (client instanceof Redis ? client.ping() : client.connect());
  }
  new Server(port, { adapter: createAdapter(...clients, { key }) }).on('connection', (socket) => {
    socket.on('enter', ({ rooms }, acknowledge) => {
      socket.join(rooms);
      acknowledge({ ok: true });
    });
    socket.on('say', ({ room, text }, acknowledge) => {
      socket.to(room).emit('message', { text });
      acknowledge({ ok: true });
    });
  });
}

const url = process.env.REDIS_URL;
await Promise.all([serve('unchanged-ioredis', 3000, new Redis(url)), serve('unchanged-node-redis', 3001, createClient({ url }))]);
process.on('SIGTERM', () => process.exit(0));
