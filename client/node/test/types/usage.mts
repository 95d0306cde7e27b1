// Compiled, not run: what applications write has to have the types that they expect, and mistakes have to be found.

import { createAdapter, createShardedAdapter } from '@socket.io/redis-adapter';
import { Emitter } from '@socket.io/redis-emitter';
import { Broker, CarillonError, connect, drain, type Gap, type Options, reconnectUsers } from 'carillon';
import { countUsers, createAdapter as createOwnAdapter, synchronize, watchUsers } from 'carillon/adapter';
import { createEmitter } from 'carillon/emitter';
import { Connector, connectorTo } from 'carillon/ioredis';
import { Redis } from 'ioredis';
import { Server, type Socket } from 'socket.io';

const carillon = connect('localhost:6379');
new Server({ adapter: createAdapter(carillon.pub, carillon.sub) });
new Server({ adapter: createShardedAdapter(carillon.pub, carillon.sub, { subscriptionMode: 'dynamic' }) });
new Emitter(carillon.pub).emit('news');

carillon.on('gap', (gap: Gap) => gap.since.getTime() + gap.until.getTime());
carillon.on('gap', () => reconnectUsers(new Server()));
carillon.on('error', (error) => error satisfies CarillonError);
const count: number = await carillon.pub.publish('news', Buffer.from('x'));
carillon.pub.send_command('PUBSUB', ['NUMSUB', 'news'], (error, reply) => [error?.message, reply]);
await carillon.sub.subscribe('a', ['b', 'c']);

const modern = connect(['a:6379', 'b:6379'], { api: 'node-redis', tls: { ca: 'pem' }, unanswered: 'fail' });
await modern.sub.subscribe('news', (message, channel) => message.toUpperCase() + channel.length);
await modern.sub.pSubscribe(['a*'], (message) => message.readUInt8(0), true);
const ready: boolean = modern.pub.isReady;

const [[error, value]] = (await carillon.pub.multi().get('key').del('key').exec()) ?? [[null, null]];
const stream = await modern.pub.xRead({ key: 'stream', id: '$' }, { BLOCK: 5000 });
stream?.[0]?.messages[0]?.message.field?.toUpperCase();

(await carillon.pub.incrby('key', 2)) satisfies number;
(await modern.pub.mGet(['a', 'b'])) satisfies (string | null)[];
await carillon.pub.multi().incr('key').pexpire('key', 5).exec();
for await (const keys of modern.pub.scanIterator({ MATCH: 'a*' })) keys satisfies string[];

const options: Options = { queueMsMax: count };
connect('localhost', options);
new Redis({ host: 'localhost', Connector });
new Redis({ Connector: connectorTo(['a', 'b'], options) });

const broker = await Broker.start({ name: 'a', peers: ['a:7379', 'b:7379'], clusterSecretFile: Buffer.from('secret'), leaseMs: 3000 });
new Server({ adapter: createAdapter(broker.client().pub, broker.client({ others: 'b:6379' }).sub) });
await broker.client({ api: 'node-redis' }).sub.pSubscribe('a*', (message) => message.toUpperCase());
const reason: string | null = broker.whyNotReady;

const io = new Server({ adapter: createOwnAdapter(carillon, { subscriptionMode: 'dynamic', counts: (room) => room.startsWith('chat:') }) });
createOwnAdapter(carillon, { identify: async (socket) => socket.handshake.headers.cookie });
createOwnAdapter(carillon, { identify: (socket: Socket<ToClients, ToClients, ToClients, { id: number }>) => socket.data.id });
createOwnAdapter(carillon, { identify: 'no-logins' });
(await countUsers(io, 'chat:1')) satisfies number;
watchUsers(io.of('/chat'), 'chat:1', (users) => users.toFixed())();
await synchronize(io);
await createEmitter(carillon).of('/chat').to(['a', 'b']).volatile.emit('news', 1);
await drain(io, { overMs: 10_000 });
(await io.of('/').adapter.allRooms()) satisfies Set<string>;
carillon.on('unrecovered', ({ reason }) => reason === 'expired' && carillon.stats.unrecoveredExpired.toFixed());

interface ToClients {
  price(cents: number): void;
}
const typed = createEmitter<ToClients, { reload: () => void }>(carillon);
await typed.of('/shop').to('a').emit('price', 1);
await typed.serverSideEmit('reload');

// @ts-expect-error: an object is no id
createOwnAdapter(carillon, { identify: (socket) => socket.handshake });
// @ts-expect-error: the name of a field is no function
createOwnAdapter(carillon, { identify: 'userId' });
// @ts-expect-error: a price is a number
await typed.to('a').emit('price', '1');
// @ts-expect-error: that event is for servers
await typed.emit('reload');
// @ts-expect-error: a namespace has no connections of its own
await drain(io.of('/chat'));
// @ts-expect-error: it is called leaseMs
await Broker.start({ 'lease-ms': 3000 });
// @ts-expect-error: it is called queueBytesMax
connect('localhost', { queueBytes: 1 });
// @ts-expect-error: there is no third way
connect('localhost', { unanswered: 'maybe' });
// @ts-expect-error: a method of node-redis
carillon.sub.pSubscribe('a*', () => {});
// @ts-expect-error: a method of ioredis
modern.sub.psubscribe('a*');
// @ts-expect-error: without `true` messages are strings
await modern.sub.subscribe('news', (message) => message.readUInt8(0));
// @ts-expect-error: this event has no argument
carillon.on('resumed', (gap: Gap) => gap);

export { error, ready, reason, value };
