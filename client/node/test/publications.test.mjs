// The detection of messages that their publishers sent again.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Publications } from '../dist/publications.js';

test('copies of thousands of publishers are recognised', () => {
  const publications = new Publications();
  const publishers = Array.from({ length: 50_000 }, (_, index) => index);
  assert.ok(publishers.every((publisher) => publications.note(publisher, 5, 0)));
  assert.ok(publications.note(0, 4, 1_800_000), 'a late message is not a copy');
  assert.ok(publishers.every((publisher) => !publications.note(publisher, 5, 1_800_000)));
  assert.ok(publications.note(0, 6, 3_600_000));
  assert.ok(publications.note(1, 5, 3_600_000), 'a silent publisher is forgotten');
});

test('endless publishers need limited memory', () => {
  const publications = new Publications();
  for (let publisher = 0; publisher <= 130_000; publisher += 1) publications.note(publisher, 1, 0);
  assert.deepEqual([0, 70_000, 130_000].map((publisher) => publications.note(publisher, 1, 0)), [true, false, false]);
});
