// Features that an application uses through a client with the methods of ioredis.
//
// `prepare` gets `connect`, a size, inputs and a stack for the cleanup, and returns one step. Each step checks its result.

import assert from 'node:assert/strict';
import { once } from 'node:events';

const LIMITER = "local count = redis.call('incr', KEYS[1]) if count == 1 then redis.call('pexpire', KEYS[1], ARGV[1]) end return count";
const LOOP = 'local sum = 0 for round = 1, tonumber(ARGV[1]) do sum = sum + round % 7 end return sum';
const SIZES = [100, 100_000, 1_000_000];

const times = (count, make) => Array.from({ length: count }, (_, index) => make(index));

/** A feature that begins and ends without keys. */
function aboutKeys(name, unit, sizes, prepare) {
  return {
    name,
    unit,
    sizes,
    async prepare(given) {
      const client = await given.connect(given.cleanup);
      given.cleanup.defer(() => client.call('FLUSHDB'));
      return prepare({ ...given, client, key: given.inputs.name() });
    },
  };
}

/** A feature with a subscriber of one channel. */
function aboutMessages(name, unit, sizes, prepare) {
  return {
    name,
    unit,
    sizes,
    async prepare(given) {
      const { connect, connectSubscriber = connect, inputs, cleanup } = given;
      const [client, subscriber, channel] = [await connect(cleanup), await connectSubscriber(cleanup), inputs.name()];
      await subscriber.subscribe(channel);
      return prepare({ ...given, client, subscriber, channel });
    },
  };
}

export async function fill(client, keys, inputs) {
  await Promise.all(keys.map((key) => client.set(key, inputs.bytes(100))));
}

export const publish = aboutMessages('PUBLISH and receive', 'bytes', [100, 65_000, 1_000_000, 7_500_000], ({ client, subscriber, channel, size, inputs }) => {
  const payload = inputs.bytes(size);
  return async () => {
    const [[, received]] = await Promise.all([once(subscriber, 'messageBuffer'), client.publish(channel, payload)]);
    assert(payload.equals(received));
  };
});

export const publishMany = aboutMessages('PUBLISH and receive, in a pipeline', 'messages', [500, 5_000], ({ client, subscriber, channel, size, inputs }) => {
  const payload = inputs.bytes(100);
  let [left, all] = [0, undefined];
  subscriber.on('messageBuffer', () => (left -= 1) === 0 && all.resolve());
  return () => {
    [left, all] = [size, Promise.withResolvers()];
    return Promise.all([all.promise, ...times(size, () => client.publish(channel, payload))]);
  };
});

const count = aboutMessages('PUBSUB NUMSUB', 'in flight', [1, 50, 500], ({ client, channel, size }) => async () => {
  for (const reply of await Promise.all(times(size, () => client.call('PUBSUB', 'NUMSUB', channel)))) assert.equal(reply[1], 1);
});

const list = aboutMessages('PUBSUB CHANNELS', 'channels', [1_000, 10_000], async ({ client, subscriber, channel, size, inputs }) => {
  await subscriber.subscribe(...inputs.names(size).map((name) => channel + name));
  return async () => assert.equal((await client.call('PUBSUB', 'CHANNELS', `${channel}?*`)).length, size);
});

const subscribe = aboutMessages('SUBSCRIBE and UNSUBSCRIBE', 'in flight', [1, 100, 1_000], ({ subscriber, size, inputs }) => {
  const rooms = inputs.names(size);
  return async () => {
    assert.equal(Math.max(...(await Promise.all(rooms.map((room) => subscriber.subscribe(room))))), size + 1);
    await Promise.all(rooms.map((room) => subscriber.unsubscribe(room)));
  };
});

const patterns = aboutMessages('PUBLISH beside other patterns', 'patterns', [100, 1_000], async ({ client, subscriber, channel, size, inputs }) => {
  await subscriber.psubscribe(...inputs.names(size).map((name) => `${name}#*`));
  return async () => assert.equal(await client.publish(channel, 'hello'), 1);
});

export const set = aboutKeys('SET', 'bytes', SIZES, ({ client, key, size, inputs }) => {
  const value = inputs.bytes(size);
  return async () => assert.equal(await client.set(key, value), 'OK');
});

export const get = aboutKeys('GET', 'bytes', SIZES, async ({ client, key, size, inputs }) => {
  const value = inputs.text(size);
  await client.set(key, value);
  return async () => assert((await client.get(key)) === value);
});

export const setMany = aboutKeys('SET in a pipeline', 'commands', [2_000, 20_000], ({ client, size, inputs }) => {
  const commands = inputs.names(size).map((key) => ['set', key, inputs.text(100)]);
  return async () => assert((await client.pipeline(commands).exec()).every(([, reply]) => reply === 'OK'));
});

const getMany = aboutKeys('MGET', 'keys', [100, 1_000], async ({ client, size, inputs }) => {
  const keys = inputs.names(size);
  await fill(client, keys, inputs);
  return async () => assert((await client.mgetBuffer(keys)).every((value) => value.length === 100));
});

const increment = aboutKeys('INCR', 'in flight', [1, 10], ({ client, key, size }) => {
  let sum = 0;
  return async () => assert.equal((await Promise.all(times(size, () => client.incr(key)))).at(-1), (sum += size));
});

const append = aboutKeys('APPEND of 1 KiB', 'times', [200, 2_000], ({ client, key, size, inputs }) => {
  const part = inputs.bytes(1_024);
  return async () => {
    await client.del(key);
    for (let parts = 1; parts <= size; parts += 1) assert.equal(await client.append(key, part), parts * part.length);
  };
});

const overwrite = aboutKeys('SETRANGE in a string', 'bytes', [100_000, 1_000_000], async ({ client, key, size, inputs }) => {
  await client.set(key, inputs.bytes(size));
  return async () => assert.equal(await client.setrange(key, inputs.below(size - 5), 'hello'), size);
});

const transaction = aboutKeys('MULTI and EXEC', 'commands', [5, 50], ({ client, size, inputs }) => {
  const commands = inputs.names(size).map((key) => ['incr', key]);
  return async () => assert.equal((await client.multi(commands).exec()).filter(([, count]) => count > 0).length, size);
});

const scan = aboutKeys('SCAN to the end', 'keys', [2_000, 20_000], async ({ client, size, inputs }) => {
  await fill(client, inputs.names(size), inputs);
  return async () => assert.equal(new Set((await Array.fromAsync(client.scanStream({ count: 100 }))).flat()).size, size);
});

const addEntry = aboutKeys('XADD', 'bytes', [300, 3_000], ({ client, key, size, inputs }) => {
  const value = inputs.bytes(size);
  return async () => assert.match(await client.xadd(key, 'MAXLEN', '~', 1_000, '*', 'data', value), /^\d+-\d+$/);
});

const readEntries = aboutKeys('XRANGE', 'entries', [100, 1_000], async ({ client, key, size, inputs }) => {
  await Promise.all(times(size, () => client.xadd(key, '*', 'data', inputs.bytes(300))));
  return async () => assert.equal((await client.xrangeBuffer(key, '-', '+')).length, size);
});

const limiter = aboutKeys("a limiter's script", 'in flight', [1, 10], async ({ client, key, size }) => {
  const digest = await client.script('LOAD', LIMITER);
  let sum = 0;
  return async () => assert.equal((await Promise.all(times(size, () => client.evalsha(digest, 1, key, 600_000)))).at(-1), (sum += size));
});

const loop = aboutKeys('a script with a loop', 'rounds', [2_000, 20_000], ({ client, size }) => {
  const sum = times(size, (index) => (index + 1) % 7).reduce((one, other) => one + other);
  return async () => assert.equal(await client.eval(LOOP, 0, size), sum);
});

export const commands = [
  ...[publish, publishMany, count, list, subscribe, patterns],
  ...[set, get, setMany, getMany, increment, append, overwrite, transaction, scan, addEntry, readEntries, limiter, loop],
];
