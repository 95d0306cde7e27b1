// Unit tests of the messages between adapters.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { decodeFrame, encodeFrame } from '../dist/adapter/frames.js';
import { Peers } from '../dist/adapter/peers.js';
import { Questions } from '../dist/adapter/questions.js';
import { Wire } from '../dist/adapter/wire.js';
import { createAdapter } from '../dist/adapter.js';
import { Publications } from '../dist/publications.js';

/** Clients without a broker. */
function clientsWith(sent = [], reported = []) {
  const ask = async ([, channel]) => [sent.push(channel)];
  const client = { position: {}, on: () => client, once() {}, off: () => client, ask, scanStream() {}, subscribeTo() {}, unsubscribe() {}, report: (error) => reported.push(error), noteFailure: (error) => reported.push(error) };
  return { pub: client, sub: client };
}

test('messages with nested binary data are decoded unchanged', () => {
  const message = { text: 'ä', list: [1, null, { deep: Buffer.from([0, 255]) }], view: new Uint8Array([1, 2]), empty: Buffer.alloc(0) };
  const { list, view, empty, text } = decodeFrame(encodeFrame(message));
  assert.deepEqual([text, list, [...view], empty.length], ['ä', [1, null, { deep: Buffer.from([0, 255]) }], [1, 2], 0]);
  assert.deepEqual(decodeFrame(encodeFrame({ a: [{}, ''] })), { a: [{}, ''] });
  for (const bytes of ['', '{', '\0', '\0\0\0\0\x09x', '\0\0\0\0\x01x']) assert.throws(() => decodeFrame(Buffer.from(bytes, 'latin1')), `${JSON.stringify(bytes)}`);
});

test('binary data beside a deep value is decoded', () => {
  const deep = JSON.parse(`${'{"a":'.repeat(2_000)}0${'}'.repeat(2_000)}`);
  const frame = encodeFrame([Buffer.from([1]), deep]);
  const fromDepth = (depth) => (depth === 0 ? decodeFrame(frame) : fromDepth(depth - 1));
  assert.deepEqual(fromDepth(5_000)[0], Buffer.from([1]));
});

test('an object whose toJSON returns itself is sent', () => {
  const state = { count: 1, toJSON: () => state };
  assert.deepEqual(decodeFrame(encodeFrame({ state })), { state: { count: 1 } });
});

test('copies of publishes are recognised at any rate', () => {
  const publications = new Publications();
  for (let number = 1; number <= 100_000; number += 1) if (number !== 7) assert.ok(publications.note(1, number));
  assert.deepEqual([7, 7, 8, 3, 100_000, 100_001].map((number) => publications.note(1, number)), [true, false, false, false, false, true]);
  for (let number = 1; number <= 200_000; number += 2) assert.ok(publications.note(2, number));
  assert.deepEqual([199_999, 195_001, 195_002].map((number) => publications.note(2, number)), [false, false, true]);
});

test('copies of an active publisher are recognised after many other publishers', () => {
  const publications = new Publications();
  for (let other = 1; other <= 5_000; other += 1) assert.ok(publications.note(0, other) && publications.note(other, 1));
  assert.equal(publications.note(0, 1), false);
});

test('requests wait for a server that is reconnecting to the broker', async (t) => {
  let isConnected = true;
  const sent = [];
  const wire = { send: (message) => sent.push(message), look: async (uids) => ({ present: new Set(isConnected ? uids : []), areAll: true }) };
  const peers = new Peers(wire);
  const questions = new Questions(wire, peers);
  t.after(() => [peers.close(), questions.close()]);
  peers.note({ uid: 'other' });
  await peers.present();
  isConnected = false;
  const asked = questions.ask(7, {});
  await nextTurn();
  assert.equal(peers.expected.size, 1, 'it counts as a server');
  isConnected = true;
  const answer = { uid: 'other', data: { requestId: sent.at(-1).data.requestId } };
  questions.take(answer);
  assert.deepEqual(await asked, [answer]);
  isConnected = false;
  assert.deepEqual(await questions.ask(7, {}), [], 'it has died');
});

test('a change applies before the next event of the same server', () => {
  const [sockets, received] = [new Map(), []];
  const namespace = { name: '/chat', sockets, server: { opts: { connectionStateRecovery: {} }, encoder: { encode: (packet) => [packet.data[0]] } }, on() {} };
  const create = createAdapter(clientsWith(), { identify: 'no-logins' });
  const adapter = new create(namespace);
  const opts = (room, flags) => ({ rooms: new Set([room]), except: new Set(), flags });
  const event = (name) => ({ type: 2, data: [name] });
  sockets.set('one', { join: (rooms) => adapter.addAll('one', new Set(rooms)), notifyOutgoingListeners() {}, client: { writeToEngine: ([name]) => received.push(name) } });
  adapter.addAll('one', new Set(['one']));
  adapter.broadcast(event('volatile'), opts('one', { volatile: true }));
  adapter.broadcast(event('second'), opts('one'));
  adapter.addSockets(opts('one'), ['room']);
  adapter.broadcast(event('third'), opts('room'));
  assert.deepEqual(received, ['volatile', 'second', 'third']);
  adapter.close();
});

test('a second adapter on a client greets when it can hear the answers', async (t) => {
  const [sent, confirmations] = [[], []];
  const clients = clientsWith(sent);
  clients.sub.subscribeTo = (_kind, _names, confirm) => confirmations.push(confirm);
  for (const greetings of [0, 1]) {
    const adapter = createAdapter(clients)({ name: '/chat', server: { opts: {} } });
    t.after(() => adapter.close());
    await nextTurn();
    assert.equal(sent.length, greetings);
    for (const confirm of confirmations.splice(0)) confirm();
    await nextTurn();
    assert.equal(sent.length, greetings + 1);
  }
});

test('each dropped message is reported, and foreign ones once', () => {
  const [sent, reported] = [[], []];
  const wire = new Wire(clientsWith(sent, reported), 'app', '/', false);
  const cycle = {};
  cycle.self = cycle;
  let deep = [];
  for (let depth = 0; depth < 100_000; depth += 1) deep = [deep];
  for (const data of [{ big: 10n }, { cycle }, { deep }]) assert.equal(wire.send({ type: 9, data }), undefined);
  assert.ok(wire.send({ type: 9, data: { toJSON: () => 'fine', cycle } }, 'two'));
  assert.deepEqual([sent, reported.length], [['app#/#two'], 3]);
  for (const payload of ['x', 'null', '{"uid":1}', '{"uid":"a","type":3,"data":null}']) assert.equal(wire.read(Buffer.from(payload)), undefined);
  assert.equal(reported.length, 4);
});
