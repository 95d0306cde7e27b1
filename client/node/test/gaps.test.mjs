// After a gap, no user stays connected as if nothing had happened: the process ends with an error, or the user reconnects.

import assert from 'node:assert/strict';
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { Redis } from 'ioredis';
import { io } from 'socket.io-client';
import { Broker } from '../../../cluster-tests/compat/lib/broker.mjs';
import { within } from '../../../cluster-tests/compat/lib/wait.mjs';
import { Connector } from '../dist/connector.js';
import { connect } from '../dist/index.js';
import { WAIT_MS_MAX, until } from './pods/until.mjs';

const ENDS = 'the process ends';
const RECONNECTS = 'the user reconnects';
/** The way to use the package, whether the application listens to `gap`, and the outcome. */
const CASES = [
  ['plain', false, ENDS],
  ['classic', false, ENDS],
  ['classic', true, RECONNECTS],
  ['node-redis', false, ENDS],
  ['streams', false, ENDS],
  ['streams', true, RECONNECTS],
  ['embedded', false, ENDS],
  ['own', false, RECONNECTS],
  ['recovering', false, RECONNECTS],
  ['own subscription', false, ENDS],
  ['serverSideEmit', false, ENDS],
];

async function startBroker(t, name) {
  const broker = await Broker.start([], name);
  t.after(() => broker.stop());
  return broker;
}

async function startServer(t, broker, way, hasListener) {
  const DATA_DIR = mkdtempSync(join(tmpdir(), 'carillon-gap-'));
  const args = [way, broker.url, ...(hasListener ? ['listener'] : [])];
  const child = fork(new URL('gaps/server.mjs', import.meta.url), args, { execArgv: [], stdio: 'pipe', env: { ...process.env, DATA_DIR } });
  const [server, closed] = [{ child, printed: '', states: 0 }, once(child, 'close')];
  void closed.then(([code]) => (server.code = code));
  t.after(() => Promise.all([child.kill('SIGKILL'), closed]).then(() => rmSync(DATA_DIR, { recursive: true })));
  child.stderr.on('data', (text) => (server.printed += text));
  const [url] = await within('the server listens', once(child, 'message'), WAIT_MS_MAX);
  const user = io(url, { transports: ['websocket'], reconnectionDelay: 50 }).on('state', () => (server.states += 1));
  t.after(() => user.close());
  await until('the user has the state', () => server.states === 1);
  return server;
}

for (const [name, cases] of Object.entries({ carillon: CASES, redis: CASES.filter(([way]) => way === 'classic' || way === 'own') })) {
  test(`a crash of the only ${name} is a gap`, { concurrency: true }, async (t) => {
    const broker = await startBroker(t, name);
    const servers = await Promise.all(cases.map(([way, hasListener]) => startServer(t, broker, way, hasListener)));
    await broker.restart();
    const check = ([way, hasListener, outcome], index) =>
      t.test(`${way}, ${hasListener ? 'with' : 'without'} a listener: ${outcome}`, async () => {
        const server = servers[index];
        if (way === 'embedded') server.child.send('close the node');
        await until('the user notices the gap', () => server.code !== undefined || server.states > 1);
        if (outcome === RECONNECTS) return assert.deepEqual([server.code, server.printed], [undefined, '']);
        assert.equal(server.code, 1);
        assert.match(server.printed, /messages from \S+ to \S+ may be missing .* carillon\.on\("gap"/);
      });
    await Promise.all(cases.map(check));
  });
}

test('a listener of a single client handles its gap, and the Connector adds an error', async (t) => {
  const broker = await startBroker(t, 'redis');
  const [carillon, redis, heard] = [connect(broker.url), new Redis({ port: broker.port, host: '127.0.0.1', Connector }), []];
  const duplicate = carillon.sub.duplicate();
  t.after(() => [carillon.pub, carillon.sub, duplicate, redis].forEach((client) => client.disconnect()));
  redis.on('error', ({ code }) => heard.push(`error ${code}`));
  for (const [name, client] of Object.entries({ sub: carillon.sub, duplicate, redis })) await client.on('gap', () => heard.push(name)).subscribe('news');
  await broker.command('CLIENT', 'KILL', 'TYPE', 'pubsub');
  await until('all have heard of it', () => heard.length >= 4);
  assert.deepEqual(heard.sort(), ['duplicate', 'error GAP', 'redis', 'sub']);
});
