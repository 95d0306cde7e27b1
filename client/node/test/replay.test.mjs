// Unit tests of the pure parts of recovery.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Archive, TRACE_MS } from '../dist/adapter/recovery/archive.js';
import { Budget } from '../dist/adapter/recovery/budget.js';
import { Coverage } from '../dist/adapter/recovery/coverage.js';
import { advance, after } from '../dist/adapter/recovery/history.js';
import { ShortOffsets, positionOf } from '../dist/adapter/recovery/offsets.js';
import { Replay } from '../dist/adapter/recovery/replay.js';
import { Senders } from '../dist/adapter/recovery/senders.js';
import { Sessions } from '../dist/adapter/recovery/sessions.js';

const KEPT_MS = 1_000;
const entry = (number, more) => ({ server: 's', number, stamps: [['a', number]], rooms: ['room'], except: [], body: `e${number}`, at: 0, ...more });
const position = (epoch, last, senders = {}) => ({ epoch, last, senders });
const at = (a) => position(1, { a });

function archiveOf(entries, budget = new Budget(Infinity)) {
  const archive = new Archive(KEPT_MS, budget, new Coverage(KEPT_MS, { missingOfOrigins: [], missingOfSenders: [], firstEpochs: [['a', 1]] }, 0));
  for (const each of entries) archive.add(each);
  return archive;
}

/** The bodies for a user whose interval began at a position, or the refusal. */
function missed(archive, rooms, from, { until = at(1e9), offset, ...interval } = {}) {
  const result = new Replay(archive, { start: { key: '', position: offset }, past: [], open: { server: 't', from, ...interval } }, 0).run(rooms, until);
  return result.events?.map(({ body }) => body) ?? result;
}

test('an offset stands for its position, in 40 bytes with six nodes', () => {
  const bases = new Map();
  const offsets = new ShortOffsets('t', (id, base) => bases.set(id, base));
  for (let step = 0; step < 300; step += 1) {
    const last = Object.fromEntries([...(step < 100 ? 'abcdef' : 'gbcdef')].map((origin, index) => [origin, 2 ** 40 + step * (1_000 + index)]));
    const [epoch, events] = [step < 200 ? 1 : 2, step * 900];
    const offset = offsets.at({ epoch, last: new Map(Object.entries(last)) }, events, 0);
    assert.ok(offset.length + 3 <= 40, offset);
    assert.deepEqual(positionOf(offset, (id) => bases.get(id)), position(epoch, last, { t: events }));
    assert.equal(positionOf(`${offset}.0`, (id) => bases.get(id)), undefined);
  }
  assert.ok(bases.size < 12);
  for (const text of ['', '~', 'hello', 'a.1', '~a', '~a.1.b', '~a..1']) assert.equal(positionOf(text), undefined, text);
});

test('long offsets do not grow with each replaced server', () => {
  let senders = new Senders(KEPT_MS);
  for (let server = 1; server <= 100; server += 1) {
    const [next, now] = [new Senders(KEPT_MS), server * KEPT_MS];
    next.note(`s${server}`, server);
    next.adopt(senders.report(now), now);
    senders = next;
  }
  assert.deepEqual(positionOf(senders.offset).senders, { s97: 97, s98: 98, s99: 99, s100: 100 });
});

test('a position includes ended origins and copies, but not new origins', () => {
  const archive = archiveOf([]);
  const { coverage } = archive;
  coverage.notePosition(position(1, { ended: 0, a: 0 }));
  for (const [number, ...stamp] of [[1, 'ended', 9], [2, 'new', 1], [2, 'a', 5], [3, 'new', 2]]) archive.add(entry(number, { stamps: [stamp] }));
  coverage.notePosition(position(3, { a: 5, new: 2 }));
  assert.deepEqual(archive.all().map(coverage.includedIn(position(2, { a: 5 }), 0)), [true, true, false]);
  assert.equal(coverage.hasReached(position(1, { ended: 9, a: 5 }), position(2, { a: 5 })), false, 'the ended origin may have more');
  assert.equal(coverage.hasReached(position(2, { a: 5 }), position(1, { ended: 9, a: 5 })), true);
  assert.equal(coverage.isCompleteAfter(position(9, { foreign: 1 }), 0), false, 'it is from an earlier cluster');
});

test('a dropped event concerns only the users who lack it', () => {
  const archive = archiveOf([1, 2, 3, 4].map((number) => entry(number, { at: number * 600, except: ['author'] })));
  assert.deepEqual([1, 2].map((from) => missed(archive, ['room'], at(from))), ['archive', ['e3', 'e4']]);
  assert.deepEqual([missed(archive, ['quiet'], at(0)), missed(archive, ['room', 'author'], at(0))], [[], []]);
  archive.forgetOld(2 * TRACE_MS);
  assert.deepEqual([archive.bytes, missed(archive, ['quiet'], at(3)), missed(archive, ['room'], at(4))], [0, 'archive', []]);
});

test('a dropped command still ends the sessions that it concerns', () => {
  const archive = archiveOf([entry(1, { command: { type: 5, rooms: ['secret'] } })]);
  archive.forgetOld(2 * KEPT_MS);
  assert.deepEqual([missed(archive, ['room', 'secret'], at(0)), missed(archive, ['room'], at(0))], ['archive', []]);
});

test('a raised offset skips no command', () => {
  const archive = archiveOf([entry(1, { command: { type: 6, rooms: [] } })]);
  const replay = () => missed(archive, ['room'], at(0), { offset: at(1), isAbsence: true });
  assert.equal(replay(), 'disconnected');
  archive.shrinkTo(0);
  assert.equal(replay(), 'archive');
});

test('namespaces share a limit in bytes, and the largest gives way', () => {
  const budget = new Budget(1_000_000, () => {});
  const small = archiveOf([entry(1)], budget);
  const large = archiveOf(Array.from({ length: 5_000 }, (_, index) => entry(index + 1, { rooms: [`r${index}`], body: 'x'.repeat(10_000) })), budget);
  assert.ok(large.bytes > 900_000 && small.bytes + large.bytes <= 1_000_000, `${large.bytes} bytes`);
  assert.deepEqual([missed(small, ['room'], at(0)), missed(large, ['r0'], at(0))], [['e1'], 'archive']);
});

test('a long archive finds a late event among earlier ones', () => {
  const entries = Array.from({ length: 5_000 }, (_, index) => entry(index + 1, index === 700 && { stamps: [] }));
  const archive = archiveOf([...entries, entry(701, { stamps: [['b', 1]] })]);
  const until = position(1, { a: 5_000, b: 1 });
  assert.deepEqual([0, 1].map((b) => missed(archive, ['room'], position(1, { a: 4_999, b }), { until })), [['e701', 'e5000'], ['e5000']]);
});

test('the events of a room begin with its subscription', () => {
  const archive = archiveOf([entry(1, { isRouted: true }), entry(2, { isRouted: true, server: 't' }), entry(3), entry(4, { isRouted: true })]);
  assert.deepEqual(missed(archive, ['room'], at(0), { pending: ['room'], confirmedAt: at(3) }), ['e2', 'e3', 'e4']);
  assert.equal(missed(archive, ['room'], at(0), { pending: ['room'] }), 'offset');
});

test('a server that lags behind the previous one has to wait', () => {
  assert.equal(missed(archiveOf([entry(1), entry(2)]), ['room'], at(2), { until: at(1) }), 'later');
});

test('at Redis, an event without a number prevents a recovery', () => {
  const archive = archiveOf([entry(1, { stamps: [] }), entry(undefined, { stamps: [], rooms: ['other'] })]);
  const replay = (room) => missed(archive, [room], positionOf('~t.0'), { until: positionOf('~t.0.s.1') });
  assert.deepEqual([replay('room'), replay('other')], [['e1'], 'offset']);
});

test('a history reaches back 16 intervals with events', () => {
  const history = { start: { key: '' }, past: [], open: { from: at(0) } };
  for (let interval = 1; interval <= 100; interval += 1) advance(history, { from: at(10 * interval) }, interval <= 20 ? `last ${interval}` : undefined, 0, KEPT_MS);
  const intervals = (offset, where) => after(history, offset, where)?.past.length;
  assert.deepEqual([intervals('last 20'), intervals('last 4'), intervals('within', at(45)), intervals('earlier', at(39)), intervals('')], [0, 16, 16, undefined, undefined]);
});

function sessionsWith(evicted = [], announced = []) {
  const sessions = new Sessions(KEPT_MS, ({ owner }) => evicted.push(owner), (_pid, reason) => announced.push(reason));
  return {
    sessions,
    report: (server, kind, turn, rooms = []) => sessions.update(server, { [kind]: [{ pid: 'p', rooms, stay: { server, turn } }] }, 0),
    claim: (by, more, now = 0) => sessions.claim({ pid: 'p', released: [], silent: [], ...more }, by, now),
  };
}

test('a session has one claimer, and claims do not renew it', () => {
  const { sessions, report, claim } = sessionsWith();
  report('a', 'live', 1);
  assert.equal(claim('b').holder, 'a');
  sessions.endAllOf('a', 0);
  assert.deepEqual([claim('b').pid, claim('c').holder, claim('c', { released: ['b'] }, KEPT_MS).pid], ['p', 'b', 'p']);
  assert.equal(claim('c', {}, KEPT_MS + 1), 'expired');
});

test('late reports revive nothing, and a second holder is evicted', () => {
  const evicted = [];
  const { sessions, report, claim } = sessionsWith(evicted);
  report('b', 'live', 2);
  report('a', 'ended', 1);
  report('c', 'live', 2);
  assert.deepEqual([claim('d').holder, evicted], ['b', ['c']]);
  sessions.update('b', { gone: ['p'] }, 0);
  report('a', 'ended', 1);
  assert.equal(claim('d'), 'disconnected');
});

test('a late leave at a silent server ends the session', () => {
  const evicted = [];
  const { report, claim } = sessionsWith(evicted);
  report('a', 'live', 1, ['secret']);
  claim('b', { silent: ['a'] });
  report('b', 'live', 2, ['secret']);
  report('a', 'ended', 1, []);
  assert.deepEqual([claim('b'), evicted], ['changed', ['b']]);
});

test('a keeper tells the others about an end that only it has found', () => {
  const announced = [];
  const { report, claim } = sessionsWith([], announced);
  report('a', 'live', 2, ['secret']);
  report('b', 'ended', 2, []);
  assert.deepEqual([claim('c'), announced], ['changed', ['changed']]);
  report('c', 'live', 3, ['secret']);
  assert.equal(announced.length, 2, 'another keeper has let the user recover');
});
