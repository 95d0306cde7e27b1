// A URL means the same as in ioredis, or is refused with the cause.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { after, before, test } from 'node:test';
import { inspect } from 'node:util';
import { Redis } from 'ioredis';
import { Broker } from '../../../cluster-tests/compat/lib/broker.mjs';
import { parseAddresses } from '../dist/address.js';
import { Connector, connectorTo } from '../dist/connector.js';
import { Broker as Embedded, connect } from '../dist/index.js';
import { FakeServer } from './lib/fake-server.mjs';

let broker;
before(async () => (broker = await Broker.start()));
after(() => broker?.stop());

function closing(t, client) {
  t.after(() => (client.pub ? client.close() : client.disconnect()));
  return client;
}

test('a URL has the same parts as in ioredis', () => {
  const parts = ({ host, port, path, username, password, db, database = db }) => [path ?? `${host} ${port}`, username || '', password || '', database ?? 0];
  for (const url of [
    '7000',
    '//host:1/2',
    'REDIS://[::1]/3/',
    'host:1?db=3&family=0',
    'ann:a,b@host',
    'redis://ann:a@b,c:%25@host',
    'redis://host:1?username=ann&password=a,b@c+%',
    'redis://:a@host/3?db=4&username=ann&password=b',
    '/run/socket?db=2&password=a',
  ]) {
    assert.deepEqual(parseAddresses(url, {}).map(parts), [parts(new Redis(url, { lazyConnect: true }).options)], url);
  }
});

test('the schemes of Valkey mean the same as those of Redis', () => {
  assert.deepEqual(parseAddresses('valkey://:x@a/3,valkeys://b', {}), parseAddresses('redis://:x@a/3,rediss://b', {}));
});

test('a list keeps commas in passwords, and has one database', () => {
  const parse = (list) => parseAddresses(list, {}).map(({ host, password = '-', database }) => `${host} ${password} ${database}`);
  assert.deepEqual(parse('a:1, redis://:x,y@b/3,c,redis://d?password=x,y'), ['a - 3', 'b x,y 3', 'c - 3', 'd x,y 3']);
  assert.deepEqual(parse(':x@a,ann:y@b?db=1'), ['a x 1', 'b y 1']);
});

test('an invalid address gives the cause and no password', () => {
  for (const [servers, cause] of [
    [undefined, /variable is set/],
    [[undefined], /variable is set/],
    ['redis://:secret%@host', /%25/],
    ['redis://:secret@secret#@host', /%23/],
    ['redis://:secret,secret@host:x', /the port/],
    ['redis://ann:secret', /the port/],
    ['host,password=secret', /the host/],
    ['http://host?password=secret', /use host:port/],
    ['redis://host?password=secret&keyPrefix=a', /keyPrefix/],
    ['redis://host?tls=true', /use rediss/],
    ['redis://a/1,redis://b/2', /databases 1 and 2/],
  ]) {
    assert.throws(() => parseAddresses(servers, {}), (error) => cause.test(error.message) && !inspect(error).includes('secret'), String(servers));
  }
  assert.throws(() => connectorTo(''), { code: 'INVALID' });
});

test('the error of a Redis without HELLO has no password', async (t) => {
  const server = await FakeServer.start(([verb, ...args]) => `-ERR unknown command ${verb}, with args beginning with: ${args}\r\n`);
  t.after(() => server.stop());
  const carillon = closing(t, connect(`redis://:secret@${server.address}`)).on('error', () => {});
  assert.match((await once(carillon, 'error'))[0].message, /unknown command HELLO$/);
});

test('all clients use the database of the URL, also after a reconnect', async (t) => {
  const url = `redis://:unchecked@127.0.0.1:${broker.port}/3`;
  await closing(t, new Redis(`${broker.url}/3`)).set('lock', 'taken');
  const clients = [connect(url), new Redis(url, { Connector }), new Redis({ Connector: connectorTo(url) })].map((client) => closing(t, client));
  const read = () => Promise.all(clients.map((client) => (client.pub ?? client).get('lock')));
  assert.deepEqual(await read(), ['taken', 'taken', 'taken']);
  await broker.command('CLIENT', 'KILL', 'TYPE', 'normal');
  assert.deepEqual(await read(), ['taken', 'taken', 'taken']);
});

test('the database of `others` applies to the node in this process', async (t) => {
  const node = await Embedded.start({ ephemeral: true });
  await node.ready();
  const { pub } = closing(t, node.client({ others: 'unix:///no/such/socket?db=3' }));
  t.after(() => node.close());
  await pub.set('lock', 'taken');
  assert.equal(await node.client().pub.get('lock'), null);
});

test('without permission for SELECT, pub/sub works and keys fail', async (t) => {
  await broker.command('ACL', 'SETUSER', 'ann', 'on', '>a,b', '~*', '&*', '+@all', '-select');
  const { pub, sub } = closing(t, connect(`${broker.url}/3?username=ann&password=a,b`));
  await sub.subscribe('news');
  await assert.rejects(pub.set('lock', 'taken'), /NOPERM.*SELECT 3/);
  assert.equal(await pub.publish('news', 'hello'), 1);
});
