// A Socket.IO server that uses the package in one of the documented ways: `node server.mjs WAY ADDRESS [listener]`. It sends its address
// to its parent. Each user gets the event `state` when they connect.

import { once } from 'node:events';
import { createServer } from 'node:http';
import { Server, load } from '../pods/builds.mjs';

const [way, address, listener] = process.argv.slice(2);
const { Broker, connect, createAdapter, reconnectUsers } = await load();
// The servers share a broker, and a classic adapter crashes at the messages of the others.
const key = `app-${process.pid}`;
const classic = async ({ pub, sub }) => ({ adapter: (await import('@socket.io/redis-adapter')).createAdapter(pub, sub, { key }) });
const own = (carillon) => ({ adapter: createAdapter(carillon, { prefix: key, identify: 'no-logins' }) });
const recovering = (carillon) => ({ ...own(carillon), connectionStateRecovery: {} });

/** Each returns the options of Socket.IO. */
const WAYS = {
  async plain({ sub }) {
    await sub.on('message', () => {}).subscribe('news');
    return {};
  },
  classic,
  'node-redis': classic,
  embedded: classic,
  streams: async ({ pub }) => ({ adapter: (await import('@socket.io/redis-streams-adapter')).createAdapter(pub, { streamName: key, channelPrefix: key }) }),
  own,
  recovering,
  'own subscription': async (carillon) => ({ ...(await WAYS.plain(carillon)), ...recovering(carillon) }),
  serverSideEmit: recovering,
};

async function open() {
  if (way !== 'embedded') return connect(address, way === 'node-redis' ? { api: 'node-redis' } : {});
  // A node inside this process cannot crash alone. Its client continues at the other one, which lacks its messages.
  const broker = await Broker.start({ dataDir: process.env.DATA_DIR });
  await broker.ready();
  process.once('message', () => broker.close());
  return broker.client({ others: address });
}

const carillon = (await open()).on('error', () => {});
const http = createServer();
const io = new Server(http, { ...(await WAYS[way](carillon)), serveClient: false });
if (listener) carillon.on('gap', () => reconnectUsers(io));
if (way === 'serverSideEmit') io.on('flush', () => {});
io.on('connection', (socket) => socket.emit('state'));
await once(http.listen(0, '127.0.0.1'), 'listening');
// The subscriptions of the adapter are confirmed before this answer.
await io.fetchSockets();
await carillon.sub.ping();
process.once('disconnect', () => process.exit(2));
process.send(`http://127.0.0.1:${http.address().port}`);
