// Draining a Socket.IO server, with real clients.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { test } from 'node:test';
import { Server } from 'socket.io';
import { io as connectUser } from 'socket.io-client';
import { Broker } from '../../../cluster-tests/compat/lib/broker.mjs';
import { drain } from '../dist/index.js';
import { NO_HARM, rollingUpdate } from './pods/rolling-update.mjs';

for (const transport of ['websocket', 'polling']) {
  test(`drain closes ${transport} clients gradually, without a broker`, async (t) => {
    const http = createServer();
    const io = new Server(http);
    await once(http.listen(0, '127.0.0.1'), 'listening');
    const open = () => {
      const user = connectUser(`http://127.0.0.1:${http.address().port}`, { transports: [transport], forceNew: true, reconnection: false });
      t.after(() => user.close());
      return user;
    };
    const users = Array.from({ length: 4 }, open);
    await Promise.all(users.map((user) => once(user, 'connect')));

    const startMs = performance.now();
    const ends = users.map(async (user) => ({ reason: (await once(user, 'disconnect'))[0], ms: performance.now() - startMs }));
    const drained = [drain(io, { overMs: 800, lingerMs: 1_000 }), drain(io, { overMs: 0 })];
    const late = open();
    assert.equal(await Promise.race(['connect', 'connect_error'].map((event) => once(late, event).then(() => event))), 'connect_error');
    for (const [index, { reason, ms }] of (await Promise.all(ends)).sort((a, b) => a.ms - b.ms).entries()) {
      assert.match(reason, /^transport /, 'the client would reconnect');
      assert.ok(ms > index * 200 - 100, `client ${index} was closed after ${ms} ms`);
    }
    await Promise.all(drained);
    assert.equal(http.listening, false);
  });
}

test('drain rejects invalid arguments', async () => {
  for (const overMs of [-1, NaN, Infinity, '5']) await assert.rejects(drain(new Server(), { overMs }), { code: 'INVALID', message: /^overMs is/ });
  await assert.rejects(drain(new Server()), { code: 'INVALID', message: /attached to an HTTP server/ });
});

test('users keep their state and events while all servers are replaced', async (t) => {
  const broker = await Broker.start();
  t.after(() => broker.stop());
  const before = { address: broker.url, draining: { overMs: 300, lingerMs: 200 } };
  const { harm, reconnects } = await rollingUpdate({ before, userCount: 20, rate: 50, client: { reconnectionDelay: 100 } });
  assert.deepEqual(harm, NO_HARM);
  assert.ok(reconnects >= 20);
});
