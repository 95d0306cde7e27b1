// Unit tests of the adapter.

import assert from 'node:assert/strict';
import { EventEmitter } from 'node:events';
import { test } from 'node:test';
import { eventually } from '../../../cluster-tests/compat/lib/wait.mjs';
import { decodeFrame, encodeFrame } from '../dist/adapter/frames.js';
import { Peers } from '../dist/adapter/peers.js';
import { RecentEvents, placeOfText, textOfPlace } from '../dist/adapter/recent.js';
import { Recovery } from '../dist/adapter/recovery.js';
import { Sessions } from '../dist/adapter/sessions.js';
import { Wire } from '../dist/adapter/wire.js';
import { createAdapter } from '../dist/adapter.js';
import { Publications } from '../dist/publications.js';

const place = (last) => new Map(Object.entries(last));
const event = (server, number, { at = 0, rooms = [], except = [] } = {}) => ({ server, number, rooms, except, data: [`${server}${number}`], at });

test('messages with nested binary data are decoded unchanged', () => {
  const message = { text: 'ä', list: [1, null, { deep: Buffer.from([0, 255]) }], view: new Uint8Array([1, 2]), empty: Buffer.alloc(0) };
  const { list, view, empty, text } = decodeFrame(encodeFrame(message));
  assert.deepEqual([text, list, [...view], empty.length], ['ä', [1, null, { deep: Buffer.from([0, 255]) }], [1, 2], 0]);
  assert.deepEqual(decodeFrame(encodeFrame({ a: [{}, ''] })), { a: [{}, ''] });
  for (const bytes of ['', '{', '\0', '\0\0\0\0\x09x', '\0\0\0\0\x01x']) assert.throws(() => decodeFrame(Buffer.from(bytes, 'latin1')), `${JSON.stringify(bytes)}`);
});

test('an object whose toJSON returns itself is sent', () => {
  const state = { count: 1, toJSON: () => state };
  assert.deepEqual(decodeFrame(encodeFrame({ state })), { state: { count: 1 } });
});

test('places are parsed, and other strings are rejected', () => {
  const where = place({ a1: 12_345, zz: 0 });
  assert.deepEqual(placeOfText(textOfPlace(where)), where);
  for (const text of ['', '~', 'hello', 'a.1', '~a', '~a.1.b', '~a..1', `~a.1${'.a.1'.repeat(3_000)}`]) assert.equal(placeOfText(text), undefined, text);
});

test('a client gets the later events of all servers for its rooms', () => {
  const recent = new RecentEvents(1_000);
  recent.introduce('a', 5);
  for (const each of [event('a', 6), event('b', 1), event('a', 7, { rooms: ['x'] }), event('a', 8, { except: ['x'] })]) assert.ok(recent.add(each));
  assert.ok(!recent.add(event('a', 7)), 'a duplicate');
  assert.deepEqual(recent.since(place({ a: 6 }), ['x'], 0).flat(), ['b1', 'a7']);
  assert.deepEqual(recent.since(place({ a: 6, b: 1 }), [], 0).flat(), ['a8']);
  assert.equal(recent.since(place({ a: 4 }), [], 0), undefined, 'a5 is unknown here');
  assert.ok(recent.hasReached(place({ a: 8 })) && !recent.hasReached(place({ a: 9 })));
  assert.ok(recent.add(event('a', 11)));
  assert.equal(recent.since(place({ a: 8 }), [], 0), undefined, 'a9 and a10 were lost');
  assert.deepEqual(recent.since(place({ a: 10, b: 1 }), [], 0).flat(), ['a11']);
  // After a broker node died, the others deliver its last messages late.
  assert.ok(recent.add(event('a', 10)) && !recent.add(event('a', 10)));
});

test('the events of a server that died earlier are known from others', () => {
  const recent = new RecentEvents(1_000);
  assert.equal(recent.since(place({ dead: 9 }), [], 0), undefined);
  recent.notePlace(place({ dead: 9 }), 0);
  assert.deepEqual(recent.since(place({ dead: 9 }), [], 0), []);
  assert.equal(recent.since(place({ dead: 8 }), [], 0), undefined, 'the client lacks an event that no server has');
});

test('places contain idle servers, and dead ones while clients can recover', () => {
  const recent = new RecentEvents(1_000);
  recent.introduce('silent', 7);
  recent.introduce('dead', 3);
  recent.end('dead', 0);
  assert.deepEqual(recent.place(1_000_000), place({ silent: 7 }));
  assert.deepEqual(recent.place(2_000), place({ silent: 7, dead: 3 }));
  recent.add(event('silent', 8, { at: 1_000_000 }));
  assert.deepEqual(recent.since(place({ silent: 7 }), [], 1_000_000).flat(), ['silent8']);
  assert.equal(recent.since(place({ silent: 7 }), [], 2_000), undefined, 'this client may lack events of the dead server');
  recent.introduce('dead', 3);
  assert.deepEqual(recent.place(1_000_000), place({ silent: 8, dead: 3 }), 'it was only disconnected');
});

test('a client that needs deleted events cannot recover', () => {
  const recent = new RecentEvents(1_000);
  for (let number = 1; number <= 100; number += 1) recent.add(event('a', number, { at: number * 20 }));
  assert.equal(recent.since(place({ a: 10 }), [], 0), undefined);
  assert.equal(recent.since(place({ a: 90 }), [], 0).length, 10);
});

test('events before an introduction may still arrive', () => {
  const recent = new RecentEvents(1_000);
  recent.introduce('a', 5);
  recent.introduce('a', 8);
  assert.deepEqual([5, 7, 7, 9].map((number) => recent.add(event('a', number))), [false, true, false, true]);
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
  const wire = { send: (message) => sent.push(message), listeners: async () => ({ all: 1 + isConnected, of: () => Number(isConnected) }) };
  const peers = new Peers(wire, () => {});
  t.after(() => peers.close());
  peers.note('other');
  await peers.present();
  isConnected = false;
  const asked = peers.ask(7, {});
  await peers.present();
  assert.equal(peers.expected.size, 1, 'it counts as a server');
  isConnected = true;
  const answer = { uid: 'other', data: { requestId: sent.at(-1).data.requestId } };
  peers.take(answer);
  assert.deepEqual(await asked, [answer]);
  isConnected = false;
  assert.deepEqual(await peers.ask(7, {}), [], 'it has died');
});

test('a recovered client that is disconnected at once does not stay connected for other servers', async (t) => {
  const nsp = Object.assign(new EventEmitter(), { sockets: new Map() });
  const adapter = { nsp, sids: new Map() };
  const sent = [];
  const wire = { uid: '00000001', send: (message) => sent.push(message) };
  const recovery = new Recovery(adapter, wire, { present: async () => new Set() }, () => {}, 1_000);
  t.after(() => recovery.close());
  recovery.own.persist({ sid: 'id', pid: 'private', rooms: ['id'], data: {} });
  const event = { packet: { type: 2, data: ['news'] }, opts: { rooms: [], except: [] } };
  recovery.broadcast(event);
  assert.ok(await recovery.restore('private', event.packet.data.at(-1)));
  // The order of Socket.IO: the client joins its room and connects; then the application disconnects it.
  adapter.sids.set('id', new Set(['id']));
  recovery.own.note('id');
  nsp.sockets.set('id', { id: 'id', pid: 'private', rooms: new Set(['id']), packet() {} });
  nsp.emit('connect', nsp.sockets.get('id'));
  adapter.sids.delete('id');
  recovery.own.left('id');
  nsp.sockets.delete('id');
  await eventually('the others hear of it', () => sent.some(({ data }) => data.gone?.includes('private')));
});

test('a client that recovers twice in a row gets no event twice', async (t) => {
  const adapter = { nsp: new EventEmitter(), sids: new Map() };
  const recovery = new Recovery(adapter, { uid: '00000001', send: () => true }, { present: async () => new Set() }, () => {}, 60_000);
  t.after(() => recovery.close());
  const recover = async (offset) => {
    recovery.own.persist({ sid: 'id', pid: 'private', rooms: ['id'], data: {} });
    return (await recovery.restore('private', offset)).missedPackets;
  };
  for (const server of ['a', 'b']) recovery.receive({ uid: server, number: 1, data: { packet: { type: 2, data: [server] }, opts: { rooms: [], except: [] } } });
  // At the client's last server, the event of b came first.
  const [[missed, offset], ...others] = await recover('~b.1');
  assert.deepEqual([missed, others], ['a', []]);
  assert.deepEqual(await recover(offset), []);
});

test('a change applies before the next event of the same server', () => {
  const [sockets, received] = [new Map(), []];
  const namespace = { name: '/', sockets, server: { opts: { connectionStateRecovery: {} }, encoder: { encode: (packet) => [packet.data[0]] } }, on() {} };
  const sub = { on: () => sub, off: () => sub, subscribe: async () => {}, unsubscribe: async () => {}, report() {} };
  const create = createAdapter({ pub: { publish() {}, ask: async () => [] }, sub });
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

test('sessions expire after the end of the connection or of the server', () => {
  const sessions = new Sessions(1_000);
  sessions.set('s1', { pid: 'live' });
  sessions.set('s1', { pid: 'ended' }, 500);
  assert.equal(sessions.get('ended', 1_400).endedAt, 500);
  assert.equal(sessions.get('ended', 1_600), undefined);
  sessions.endAllOf('s1', 2_000);
  assert.equal(sessions.get('live', 2_900).endedAt, 2_000);
  sessions.forgetOld(3_100);
  assert.equal(sessions.of('s1').length, 0);
});

test('messages that JSON cannot express are reported once', () => {
  const [sent, reported] = [[], []];
  const clients = { pub: { publish: (channel) => sent.push(channel) }, sub: { report: ({ message }) => reported.push(message) } };
  const wire = new Wire(clients, 'one', '/', 'app#/#');
  const cycle = {};
  cycle.self = cycle;
  let deep = [];
  for (let depth = 0; depth < 100_000; depth += 1) deep = [deep];
  for (const data of [{ big: 10n }, { cycle }, { deep }]) assert.equal(wire.send({ type: 3, data }), false);
  assert.ok(wire.send({ type: 3, data: { toJSON: () => 'fine', cycle } }, 'two'));
  assert.deepEqual([sent, reported.length], [['app#/#two'], 1]);
  for (const payload of ['x', 'null', '{"uid":1}', '{"uid":"a","type":3,"data":null}']) assert.equal(wire.read(Buffer.from(payload)), undefined);
  assert.equal(reported.length, 2);
});
