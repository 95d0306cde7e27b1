// Unit tests of the offsets and the archive of the adapter's dynamic mode.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Archive } from '../dist/adapter/dynamic/archive.js';
import { Offsets, isOffset, markOf } from '../dist/adapter/dynamic/offsets.js';

const event = (number, stamp, more) => ({ server: 's', number, stamps: [stamp], rooms: ['room'], except: [], frame: '', at: 0, ...more });
const mark = (epoch, last) => ({ epoch, last, server: 't', events: 0 });
const empty = () => new Archive(1_000, { floor: [], firstEpochs: [] });

test('an offset stands for its mark, in 40 bytes with six nodes', () => {
  const bases = new Map();
  const offsets = new Offsets('t', (id, base) => bases.set(id, base));
  for (let step = 0; step < 300; step += 1) {
    const last = Object.fromEntries([...(step < 100 ? 'abcdef' : 'gbcdef')].map((origin, index) => [origin, 2 ** 40 + step * (1_000 + index)]));
    const [epoch, events] = [step < 200 ? 1 : 2, step * 900];
    const offset = offsets.at({ epoch, last: new Map(Object.entries(last)) }, events, 0);
    assert.ok(isOffset(offset) && offset.length + 3 <= 40, offset);
    assert.deepEqual(markOf(offset, bases), { ...mark(epoch, last), events });
    assert.equal(markOf(`${offset}.0`, bases), undefined);
  }
  assert.ok(bases.size < 12);
});

test('a mark covers ended origins and copies, but not new origins', () => {
  const archive = empty();
  archive.notePosition(mark(1, { ended: 0, a: 0 }));
  for (const each of [event(1, ['ended', 9]), event(2, ['new', 1]), event(2, ['a', 5]), event(3, ['new', 2])]) archive.add(each);
  archive.notePosition(mark(3, { a: 5, new: 2 }));
  assert.deepEqual(archive.for(['room']).map((each) => archive.isBefore(each, mark(2, { a: 5 }))), [true, true, false]);
  assert.equal(archive.hasReached(mark(1, { ended: 9, a: 5 }), mark(2, { a: 5 })), false, 'the ended origin may have more');
  assert.equal(archive.hasReached(mark(2, { a: 5 }), mark(1, { ended: 9, a: 5 })), true);
});

test('the archive knows what it has dropped for age or size', () => {
  for (const more of [(number) => ({ at: number * 400 }), () => ({ frame: 'x'.repeat(20 * 1024 * 1024) })]) {
    const archive = empty();
    for (let number = 1; number <= 5; number += 1) archive.add(event(number, ['a', number], more(number)));
    assert.deepEqual(archive.for(['room']).map(({ number }) => number), [3, 4, 5]);
    assert.deepEqual([1, 2].map((a) => archive.isCompleteAfter(mark(1, { a }))), [false, true]);
  }
});
