// The methods for keys, and packages that use them.

import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { after, before, test } from 'node:test';
import { RedisStore } from 'connect-redis';
import { Redis } from 'ioredis';
import { createClient } from 'redis';
import Redlock from 'redlock';
import { Broker } from '../../../cluster-tests/compat/lib/broker.mjs';
import { LoneRedis } from '../../../cluster-tests/compat/lib/node.mjs';
import { connect } from '../dist/index.js';

let broker, redis;
before(async () => ([broker, redis] = await Promise.all([Broker.start(), LoneRedis.start()])));
after(() => Promise.all([broker?.stop(), redis?.stop()]));

function open(t, port, api) {
  const carillon = connect(`127.0.0.1:${port}`, { api });
  t.after(() => carillon.close());
  return carillon.pub;
}

test('pub has a method for each command of the broker about keys', async (t) => {
  const pub = open(t, broker.port, 'ioredis');
  const withKeys = (await pub.call('COMMAND')).filter(([, , , firstKey]) => firstKey > 0).map(([name]) => name);
  assert.ok(withKeys.includes('exists'));
  // WATCH would affect all packages that share the client.
  assert.deepEqual(withKeys.filter((name) => name !== 'watch' && !pub[name]), []);
});

test('a missing argument does not move the next one into its place', async (t) => {
  const original = new Redis({ host: '127.0.0.1', port: redis.clientPort });
  t.after(() => original.disconnect());
  for (const client of [original, open(t, broker.port, 'ioredis')]) {
    await client.set('empty', undefined, 'NX');
    await client.mset({ first: undefined, second: null, third: 'x' });
    assert.deepEqual(await client.mget('empty', 'first', 'second', 'third'), ['', '', '', 'x']);
  }
  await assert.rejects(open(t, broker.port, 'node-redis').set('empty', undefined), /argument 2 of SET is undefined/);
});

test('a transaction deletes each key of a list', async (t) => {
  const pub = open(t, broker.port, 'ioredis');
  await pub.mset('one', 1, 'two', 2, 'one,two', 3);
  await pub.multi().del(['one', 'two']).exec();
  assert.deepEqual(await pub.mget('one', 'two', 'one,two'), [null, null, '3']);
});

test('Redlock shares pub', async (t) => {
  const redlock = new Redlock([open(t, broker.port, 'ioredis')], { retryCount: 0 });
  const lock = await redlock.acquire(['lock'], 10_000);
  await assert.rejects(redlock.acquire(['lock'], 10_000));
  await (await lock.extend(10_000)).release();
  await redlock.acquire(['lock'], 10_000);
});

test('connect-redis shares pub', async (t) => {
  const client = open(t, broker.port, 'node-redis');
  const store = new RedisStore({ client, scanCount: 7 });
  await Promise.all(Array.from({ length: 100 }, (_, user) => store.set(`id${user}`, { user })));
  assert.ok((await client.ttl('sess:id1')) > 0);
  await store.touch('id1', {});
  assert.deepEqual(await store.get('id1'), { user: 1 });
  assert.equal((await store.all()).length, 100);
  await store.clear();
  assert.equal(await store.length(), 0);
});

const SCRIPT = 'return {KEYS[1], ARGV[1]}';
const DIGEST = createHash('sha1').update(SCRIPT).digest('hex');
const LATER = 4_000_000_000;
const COMMON = [
  ['flushAll'], ['randomKey'], ['mSet', { a: '1', b: '2' }], ['mSetNX', ['c', '3', 'a', '4']], ['mGet', ['a', 'c']], ['exists', ['a', 'b', 'c']], ['touch', 'a'],
  ['incr', 'a'], ['incrBy', 'a', 5], ['decr', 'a'], ['decrBy', 'a', 2], ['incrByFloat', 'a', 0.5], ['append', 'b', 'x'], ['strLen', 'b'], ['setRange', 'b', 1, 'yz'],
  ['getRange', 'b', 0, 1], ['getSet', 'b', 'new'], ['setNX', 'b', 'x'], ['expire', 'b', 100, 'XX'], ['expireAt', 'b', LATER], ['expireTime', 'b'], ['persist', 'b'],
  ['pTTL', 'b'], ['renameNX', 'a', 'b'], ['copy', 'a', 'c'], ['getDel', 'c'], ['setEx', 'c', 100, 'x'], ['unlink', ['c']], ['type', 'a'], ['keys', 'a*'], ['dbSize'],
];
const APIS = {
  ioredis: {
    original: (port) => new Redis(port, '127.0.0.1'),
    calls: [
      ...COMMON.map(([name, ...args]) => [name.toLowerCase(), ...args]),
      ['mset', new Map([['a', 'x']])], ['getex', 'a', 'PERSIST'], ['eval', SCRIPT, 1, ['a', 'b']], ['evalsha', DIGEST, 1, 'a', 'b'], ['scan', 0, 'MATCH', 'a'],
    ],
    scan: (client) => client.scanStream({ match: 'a', count: 1 }),
  },
  'node-redis': {
    original: (port) => createClient({ url: `redis://127.0.0.1:${port}` }).connect(),
    calls: [
      ...COMMON,
      ['set', 'a', 'x', { NX: true }], ['set', 'c', 'x', { condition: 'XX' }], ['set', 'a', 'x', { GET: true, expiration: { type: 'EXAT', value: LATER } }],
      ['set', 'a', 'y', { expiration: 'KEEPTTL' }], ['expireTime', 'a'], ['getEx', 'a', { type: 'PERSIST' }], ['ttl', 'a'], ['copy', 'a', 'b', { REPLACE: true }],
      ['objectEncoding', 'a'], ['scriptLoad', SCRIPT], ['evalSha', DIGEST, { keys: ['a'], arguments: ['b'] }], ['eval', 'return 1'], ['scan', '0', { MATCH: 'a' }],
      ['xAdd', 's', '1-0', { a: 'b' }], ['xRevRange', 's', '+', '-'], ['xTrim', 's', 'MAXLEN', 0],
    ],
    scan: (client) => client.scanIterator({ MATCH: 'a', COUNT: 1 }),
  },
};

for (const [api, { original, calls, scan }] of Object.entries(APIS)) {
  test(`the methods for keys have the results of ${api}`, async (t) => {
    const resultsOf = async (client) => {
      const results = [];
      for (const [name, ...args] of calls) results.push(`${name}: ${JSON.stringify(await client[name](...args))}`);
      for await (const keys of scan(client)) results.push(...keys);
      return [...results, await client.multi().incr('count').expire('count', 5).exec()];
    };
    const theirs = await original(redis.clientPort);
    t.after(() => theirs.quit());
    assert.deepEqual(await resultsOf(open(t, redis.clientPort, api)), await resultsOf(theirs));
  });
}
