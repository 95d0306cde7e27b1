// The cases of the resume protocol that the Rust client passes, too.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { PassThrough } from 'node:stream';
import { test } from 'node:test';
import { connect } from '../dist/index.js';
import { FakeServer } from './lib/fake-server.mjs';

const [, ...cases] = readFileSync(new URL('../../resume-cases.txt', import.meta.url), 'utf8').split('\ncase ');
assert.ok(cases.length > 0);

function encode(value) {
  if (Array.isArray(value)) return `*${value.length}\r\n${value.map(encode).join('')}`;
  if (typeof value === 'string') return `$${value.length}\r\n${value}\r\n`;
  return value === null ? '_\r\n' : `:${value}\r\n`;
}

function queue() {
  const stream = new PassThrough({ objectMode: true });
  const items = stream[Symbol.asyncIterator]();
  return { push: (item) => stream.write(item), next: async () => (await items.next()).value };
}

for (const [name, ...lines] of cases.map((text) => text.trim().split('\n'))) {
  test(name, { timeout: 30_000 }, async (t) => {
    const [commands, events] = [queue(), queue()];
    let socket;
    const server = await FakeServer.start((words, from) => {
      if (!words.includes('SUBSCRIBE')) return undefined;
      socket = from;
      commands.push(words.join(' '));
      return '';
    });
    const { pub, sub } = connect(server.address, { backoffMsMax: 50 }).on('error', () => {});
    t.after(() => [pub.disconnect(), sub.disconnect(), server.stop()]);
    sub.on('message', (_, payload) => events.push(`message ${payload}`));
    for (const event of ['resumed', 'gap']) sub.on(event, () => events.push(event));
    sub.subscribe('news');
    const steps = {
      client: async (words) => assert.equal(await commands.next(), words),
      reply: (line) => socket.write(`${line}\r\n`),
      push: (json) => socket.write(`>${encode(JSON.parse(json)).slice(1)}`),
      close: () => socket.end(),
      event: async (text) => assert.equal(await events.next(), text),
    };
    for (const [verb, ...rest] of lines.map((line) => line.split(' '))) await steps[verb](rest.join(' '));
  });
}
