// Connecting after a host has died, while a load balancer or DNS still leads to it.

import assert from 'node:assert/strict';
import dns from 'node:dns/promises';
import net from 'node:net';
import { after, before, test } from 'node:test';
import { setTimeout as pause } from 'node:timers/promises';
import { Broker } from '../../../cluster-tests/compat/lib/broker.mjs';
import { parseAddresses } from '../dist/address.js';
import { Dialer } from '../dist/dialer.js';
import { settingsOf } from '../dist/options.js';
import { FakeServer } from './lib/fake-server.mjs';

/** A test fails before the client gives up an attempt. */
const timeout = 20_000;
const settings = settingsOf({ connectMsMax: 2 * timeout });

let broker;
before(async () => (broker = await Broker.start()));
after(() => broker?.stop());

async function reaches(dialer, t) {
  const connection = await dialer.connect(t.signal);
  connection.close(new Error('the test has ended'));
  assert.equal(connection.server, `127.0.0.1:${broker.port}`);
}

test('a socket without an answer does not hold up its address', { timeout }, async (t) => {
  const silent = [];
  t.mock.method(net, 'connect', () => silent[silent.push(new net.Socket()) - 1], { times: 2 });
  await reaches(new Dialer(parseAddresses(`127.0.0.1:${broker.port}`, settings), settings), t);
  assert.equal(silent.filter((socket) => socket.destroyed).length, 2);
});

test('a hung server that accepts connections does not hold up its address', { timeout }, async (t) => {
  const hung = new Set();
  const balancer = await FakeServer.start((_, socket) => {
    if (hung.size < 5) hung.add(socket);
    return hung.has(socket) ? '' : undefined;
  });
  t.after(() => balancer.stop());
  const connection = await new Dialer(parseAddresses(balancer.address, settings), settings).connect(t.signal);
  connection.close(new Error('the test has ended'));
  assert.equal(hung.size, 5);
});

test('a silent DNS server holds up no reconnect after a silent host, and gets only one question', { timeout }, async (t) => {
  const lookup = t.mock.method(dns, 'lookup', async () => [{ address: '127.0.0.1' }]);
  const dialer = new Dialer(parseAddresses(`localhost:${broker.port}`, settings), { ...settings, silenceMsMax: 2000 });
  let connection = await dialer.connect(t.signal);
  lookup.mock.mockImplementation(() => new Promise(() => {}));
  for (let round = 0; round < 2; round++) {
    dialer.previous = connection;
    process.kill(broker.pid, 'SIGSTOP');
    await connection.ended;
    process.kill(broker.pid, 'SIGCONT');
    connection = await dialer.connect(t.signal);
  }
  connection.close(new Error('the test has ended'));
  assert.equal(lookup.mock.callCount(), 2);
});

test('a reconnect follows a name that has moved, also if DNS is slow', { timeout }, async (t) => {
  const lookup = t.mock.method(dns, 'lookup', async () => [{ address: '127.0.0.1' }]);
  const dialer = new Dialer(parseAddresses(`localhost:${broker.port}`, settings), settings);
  await reaches(dialer, t);
  lookup.mock.mockImplementation(() => pause(600, [{ address: '127.0.0.2' }]));
  await assert.rejects(reaches(dialer, t), /cannot connect to 127\.0\.0\.2/);
});
