// Malicious servers.

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { test } from 'node:test';
import { connect } from '../dist/index.js';
import { FakeServer } from './lib/fake-server.mjs';

const bulk = (text) => `$${text.length}\r\n${text}\r\n`;
const push = (type, ...items) => `>${items.length + 1}\r\n${bulk(type)}${items.join('')}`;

test('a violation of the protocol closes the connection, and the client reconnects', async (t) => {
  const attacks = {
    'arrays in arrays': '*1\r\n'.repeat(1_000),
    'a string of 100 GB': '$99999999999\r\n',
    'a reply without a command': ':1\r\n',
    'the end of a subscription': push('unsubscribe', bulk('a'), ':0\r\n'),
    'a position of too many origins': push('carillon-position', ':1\r\n', `*4000\r\n${`${bulk('a')}:1\r\n`.repeat(2_000)}`),
    'an invalid position': push('carillon-position', ':1\r\n', ':7\r\n'),
    'an origin with a long name': push('carillon-message', bulk('x'.repeat(65)), ':1\r\n', '*1\r\n_\r\n', bulk('a'), bulk('b')),
    'an incomplete message': push('carillon-message', ':1\r\n', ':1\r\n', '_\r\n', '_\r\n', '_\r\n'),
    'a message without channel': push('message'),
  };
  const hostile = await FakeServer.start();
  t.after(() => hostile.stop());
  const { pub, sub } = connect(hostile.address, { backoffMsMax: 50 }).on('error', () => {});
  t.after(() => [pub, sub].map((client) => client.disconnect()));
  for (const [name, attack] of Object.entries(attacks)) {
    await sub.connect();
    const closed = once(sub, 'close');
    for (const socket of hostile.sockets) socket.write(attack);
    const [reason] = await closed;
    assert.equal(reason.code, 'PROTOCOL', `${name}: ${reason.message}`);
  }
});

const VICTIM = `
  import { connect } from ${JSON.stringify(new URL('../dist/index.js', import.meta.url).href)};
  const { pub, sub } = connect(process.argv[1], { replyBytesMax: 8 << 20, queueBytesMax: 8 << 20, backoffMsMax: 20 }).on('error', () => {}).on('gap', () => {});
  sub.subscribe('a');
  const publish = setInterval(() => { for (let count = 0; count < 100; count += 1) pub.publish('a', 'x'.repeat(10_000)); }, 10);
  let [last, blockedMs] = [performance.now(), 0];
  setInterval(() => { blockedMs = Math.max(blockedMs, performance.now() - last); last = performance.now(); }, 10);
  setTimeout(() => {
    console.log(JSON.stringify({ peakMiB: process.resourceUsage().maxRSS / 1024, blockedMs }));
    process.exit();
  }, 1_500);`;

let origins = 0;
const floods = {
  'endless messages': () => push('message', bulk('a'), bulk('x'.repeat(1_000))).repeat(64),
  'messages with endless origins': () => push('carillon-message', bulk(`origin${(origins += 1)}`), ':1\r\n', '*1\r\n_\r\n', bulk('a'), bulk('x')),
  'an endless list': (count) => (count === 0 ? '*60000\r\n' : '$0\r\n\r\n'.repeat(1_000)),
  'repeated incomplete strings': (count) => (count === 0 ? `$${8_000_000}\r\n` : 'x'.repeat(50_000)),
  'a server that neither writes nor reads': () => undefined,
};

for (const [name, next] of Object.entries(floods)) {
  test(`a client survives ${name}`, async (t) => {
    const hostile = await FakeServer.start(([verb], socket) => {
      if (verb !== 'CLIENT') return undefined;
      setImmediate(() => flood(socket, next));
      return '+OK\r\n';
    });
    t.after(() => hostile.stop());
    const victim = spawn(process.execPath, ['--input-type=module', '--eval', VICTIM, hostile.address], { stdio: ['ignore', 'pipe', 'inherit'] });
    let printed = '';
    victim.stdout.on('data', (text) => (printed += text));
    const [code] = await once(victim, 'exit');
    assert.equal(code, 0);
    const { peakMiB, blockedMs } = JSON.parse(printed);
    t.diagnostic(`${Math.round(peakMiB)} MiB, blocked for ${Math.round(blockedMs)} ms`);
    assert.ok(peakMiB < 300, `it took ${peakMiB} MiB`);
    assert.ok(blockedMs < 3_000, `its event loop was blocked for ${blockedMs} ms`);
  });
}

/** Sends as fast as the client reads. */
function flood(socket, next) {
  socket.pause();
  let count = 0;
  const send = () => {
    for (let text = next(count); text !== undefined && !socket.destroyed; text = next(count)) {
      count += 1;
      if (!socket.write(text)) return;
    }
  };
  socket.on('drain', send);
  send();
}
