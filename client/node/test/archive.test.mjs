// The archive's compact storage: what it costs, and that it finds what a plain list would.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { Type, decodeMessage, encodeMessage } from '../dist/adapter/messages.js';
import { Archive } from '../dist/adapter/recovery/archive.js';
import { argumentsOf, bodyOf } from '../dist/adapter/recovery/body.js';
import { Budget } from '../dist/adapter/recovery/budget.js';
import { Coverage } from '../dist/adapter/recovery/coverage.js';
import { entryOf } from '../dist/adapter/recovery/entry.js';
import { SEED, randomFrom } from './lib/random.mjs';

setFlagsFromString('--expose-gc');
const collect = runInNewContext('gc');

const emptyArchive = (keptMs) => new Archive(keptMs, new Budget(Infinity), new Coverage(keptMs, { missingOfOrigins: [], missingOfSenders: [], firstEpochs: [] }, 0));
const messageOf = (number, packet, rooms, except = []) => encodeMessage({ type: Type.Event, number, data: { packet: { type: 2, ...packet }, opts: { rooms, except } } }, { uid: 'abcdef12', nsp: '/' });

function usedBytes() {
  // The second run waits until the first one has freed its buffers.
  for (let run = 0; run < 2; run += 1) collect();
  const { heapUsed, external } = process.memoryUsage();
  return heapUsed + external;
}

for (const [text, count] of [['x'.repeat(100), 100_000], [`€${'x'.repeat(1_000)}`, 20_000], ['x'.repeat(100_000), 200]]) {
  test(`an event of ${text.length} characters costs 1.2 times its bytes and 100 more`, (t) => {
    const [archive, data, before] = [emptyArchive(1), ['news', text], usedBytes()];
    for (let number = 1; number <= count; number += 1) archive.add(entryOf(decodeMessage(messageOf(number, { data }, [`room-${number % 100}`]).frame), [['a', number]], false, 0));
    const [used, bytes] = [(usedBytes() - before) / count, Buffer.byteLength(JSON.stringify(data))];
    t.diagnostic(`${bytes} bytes need ${Math.round(used)}, and count as ${Math.round(archive.bytes / count)}`);
    assert.ok(Math.max(used, archive.bytes / count) <= 1.2 * bytes + 100);
  });
}

test('arguments and rooms that imitate a message are stored unchanged', () => {
  const imitation = { data: { packet: { type: 2, data: [] } }, packet: { data: [1] }, opts: { rooms: [] } };
  for (const value of [imitation, JSON.stringify(imitation), '€\ud800', new Date(5), Buffer.from([0, 255])]) {
    for (const rooms of [[], [imitation], [JSON.stringify(imitation)]]) {
      for (const nsp of [undefined, '/']) assert.deepEqual(argumentsOf(bodyOf(messageOf(1, { data: ['news', value], nsp }, rooms, rooms))), ['news', value]);
    }
  }
});

test(`an archive finds the same events as a list (SEED=${SEED})`, () => {
  const [random, archive, list, last] = [randomFrom(SEED), emptyArchive(300), new Map(), { a: 0, b: 0 }];
  for (let at = 0; at < 3_000; at += 1) {
    // Copies, numbers out of order, and own messages that get their stamp later.
    const [server, number, origin] = ['st'[random(2)], (at >> 1) + random(6), 'ab'[random(3)]];
    const [body, stamps] = [`${server}${number}`, origin ? [[origin, (last[origin] += 1)]] : []];
    if (!list.has(body)) list.set(body, { server, number, stamps: [], rooms: Array.from({ length: random(4) }, () => `r${random(5)}`), except: [], body, at });
    list.get(body).stamps.push(...stamps);
    archive.add({ ...list.get(body), stamps, at });
    archive.forgetOld(at);

    const position = { epoch: 1, last: { a: last.a - random(50), b: last.b - random(50) }, senders: random(2) ? { s: number - random(50) } : {} };
    const [includes, room] = [archive.coverage.includedIn(position, at), `r${random(5)}`];
    const expected = [...list.values()].filter((entry) => at - entry.at <= 300 && !includes(entry) && (entry.rooms.length === 0 || entry.rooms.includes(room)));
    assert.deepEqual(archive.after([room], includes, includes).flatMap((entry) => entry.body || []), expected.map((entry) => entry.body));
  }
  archive.shrinkTo(0);
  assert.equal(archive.bytes, 0);
});
