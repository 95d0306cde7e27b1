// The package as applications install it.

import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { buildSync } from 'esbuild';
import { io } from 'socket.io-client';
import { WebSocket } from 'ws';
import { Broker } from '../../../cluster-tests/compat/lib/broker.mjs';
import { eventually, within } from '../../../cluster-tests/compat/lib/wait.mjs';
import { openChat } from '../examples/chat/public/chat.mjs';
import { FakeServer } from './lib/fake-server.mjs';
import { WAIT_MS_MAX, until } from './pods/until.mjs';

const PACKAGE = fileURLToPath(new URL('..', import.meta.url));
const run = (command, args, cwd) => execFileSync(command, args, { cwd, encoding: 'utf8', stdio: 'pipe' });

test('the types accept correct applications and reject wrong ones', () => {
  for (const project of ['tsconfig.json', 'tsconfig.ioredis5.json']) {
    try {
      run(join(PACKAGE, 'node_modules/.bin/tsc'), ['--project', `test/types/${project}`], PACKAGE);
    } catch (error) {
      assert.fail(error.stdout);
    }
  }
});

// TypeScript 5 and older ignore `exports` with this resolution. The compiler of this package no longer has it.
test('each entry point has types for moduleResolution node10', () => {
  const { exports, typesVersions } = JSON.parse(readFileSync(join(PACKAGE, 'package.json'), 'utf8'));
  const entries = Object.entries(exports).filter(([path, { types }]) => path !== '.' && types);
  assert.deepEqual(typesVersions['*'], Object.fromEntries(entries.map(([path, { types }]) => [path.slice('./'.length), [types]])));
});

test('the package works as ESM, as CommonJS and in a bundle', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'carillon-package-'));
  t.after(() => rmSync(folder, { recursive: true }));
  run('npm', ['pack', '--ignore-scripts', '--pack-destination', folder], PACKAGE);
  const [archive] = readdirSync(folder);
  writeFileSync(join(folder, 'package.json'), '{ "private": true }');
  run('npm', ['install', '--offline', '--no-audit', '--no-fund', `./${archive}`], folder);
  assert.deepEqual(readdirSync(join(folder, 'node_modules')).filter((name) => !name.startsWith('.')), ['carillon'], 'it has no dependencies');

  const server = await FakeServer.start(([verb]) => (verb === 'PUBLISH' ? ':1\r\n' : undefined));
  t.after(() => server.stop());
  const body = (name) => `
    const { pub, sub } = connect(${JSON.stringify(server.address)});
    const { name } = connectorTo();
    pub.publish('news', '${name}').then(() => { pub.disconnect(); sub.disconnect(); });`;
  writeFileSync(join(folder, 'esm.mjs'), `import { createEmitter } from 'carillon/emitter'; import { connect } from 'carillon'; import { connectorTo } from 'carillon/ioredis'; ${body('esm')}`);
  writeFileSync(join(folder, 'cjs.cjs'), `const { connect } = require('carillon'); const { connectorTo } = require('carillon/ioredis'); ${body('cjs')}`);
  buildSync({ absWorkingDir: folder, entryPoints: ['esm.mjs'], bundle: true, platform: 'node', format: 'esm', outfile: 'bundle.mjs' });
  for (const file of ['esm.mjs', 'cjs.cjs', 'bundle.mjs']) {
    const child = spawn(process.execPath, [file], { cwd: folder, stdio: 'inherit' });
    const code = await new Promise((resolve) => child.on('exit', resolve));
    assert.equal(code, 0, file);
  }
  assert.deepEqual(server.commands.map((words) => words[2]), ['esm', 'cjs', 'esm']);
});

/** Starts a program that prints its address. */
async function startExample(t, file, broker) {
  const child = spawn(process.execPath, [file], { cwd: join(PACKAGE, 'examples'), env: { ...process.env, PORT: '0', SECRET: 'test', CARILLON: `127.0.0.1:${broker.port}` } });
  let printed = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (text) => (printed += text));
  t.after(() => child.kill('SIGKILL'));
  const url = await eventually(`${file} listens`, () => /http:\S+/.exec(printed)?.[0], { timeoutMs: 10_000, describe: () => printed });
  return { child, url: url.replace('[::1]', 'localhost') };
}

for (const file of ['express.mjs', 'nestjs/dist/main.js']) {
  test(`the example ${file} chats across two instances`, async (t) => {
    if (file.startsWith('nestjs')) run(join(PACKAGE, 'node_modules/.bin/tsc'), ['--project', 'examples/nestjs'], PACKAGE);
    const broker = await Broker.start();
    t.after(() => broker.stop());
    const sockets = [];
    for (let instance = 0; instance < 2; instance += 1) {
      const { child, url } = await startExample(t, file, broker);
      if (file === 'express.mjs') assert.match(await (await fetch(url)).text(), /<title>Chat/);
      const socket = io(url, { transports: ['websocket'] });
      socket.said = [];
      socket.on('said', (text) => socket.said.push(text));
      t.after(() => socket.close());
      await eventually('a browser is connected', () => socket.connected);
      sockets.push(Object.assign(socket, { child }));
    }
    await eventually('both instances are subscribed', async () => (await broker.command('PUBSUB', 'NUMSUB', 'socket.io-request#/#'))[1] === 2);
    sockets[0].emit('say', 'hello');
    await eventually('both browsers have it', () => sockets.every(({ said }) => said.join() === 'hello'));

    if (file !== 'express.mjs') return;
    const exited = new Promise((resolve) => sockets[0].child.on('exit', resolve));
    sockets[0].child.kill('SIGTERM');
    assert.equal(await exited, 0, 'SIGTERM ends an instance in order');
  });
}

test('the example rooms.mjs counts users and moves them to another instance', async (t) => {
  const broker = await Broker.start();
  t.after(() => broker.stop());
  const instances = [await startExample(t, 'rooms.mjs', broker), await startExample(t, 'rooms.mjs', broker)];
  const [moving, staying] = instances.map(({ url }) => io(url, { transports: ['websocket'], reconnectionDelay: 100 }));
  t.after(() => [moving, staying].forEach((socket) => socket.close()));
  const heard = [];
  moving.onAny((event, value) => heard.push(`${event} ${value}`));
  await until('both users are counted', () => heard.includes('users 2') && heard.some((text) => text.startsWith('welcome')));

  moving.io.uri = instances[1].url;
  const [exited, returned] = [once(instances[0].child, 'exit'), once(moving, 'connect')];
  instances[0].child.kill('SIGTERM');
  await once(moving, 'disconnect');
  staying.emit('say', 'meanwhile');
  await within('the user returns', returned, WAIT_MS_MAX);
  assert.ok(moving.recovered);
  await until('the missed event arrives', () => heard.includes('said meanwhile'));
  assert.equal((await within('the instance ends', exited, WAIT_MS_MAX))[0], 0);
});

for (const file of ['chat/server.mjs', 'chat/dist/nestjs.mjs']) {
  test(`the example ${file} keeps a login through a deployment`, async (t) => {
    if (file.includes('nestjs')) run(join(PACKAGE, 'node_modules/.bin/tsc'), ['--project', 'examples/chat'], PACKAGE);
    const broker = await Broker.start();
    t.after(() => broker.stop());
    const [old, next] = [await startExample(t, file, broker), await startExample(t, file, broker)];
    assert.match(await (await fetch(old.url)).text(), /openChat/);
    const stranger = io(old.url, { auth: { token: 'forged' }, forceNew: true });
    assert.equal((await once(stranger, 'connect_error'))[0].message, 'please log in');

    const [ann, bob] = Object.entries({ ann: old, bob: next }).map(([name, { url }]) => {
      const lines = [];
      const { socket, say } = openChat((_origin, options) => io(url, options), next.url, name, { reset: ({ rooms }) => lines.push(rooms), show: (line) => lines.push(line) });
      t.after(() => socket.close());
      return { socket, say, lines };
    });
    await until('both have their state', () => ann.lines.length + bob.lines.length === 2);
    ann.socket.io.uri = next.url;
    const exited = once(old.child, 'exit');
    old.child.kill('SIGTERM');
    await once(ann.socket, 'disconnect');
    bob.say('lobby', 'meanwhile');
    await until('the missed event arrives', () => ann.lines.length === 2);

    // First the request is lost, and then only its answer.
    for (const [text, direction] of [['lost', 'write'], ['unanswered', 'onData']]) {
      await until('the user is back', () => ann.socket.connected && ann.socket._queue.length === 0);
      const { transport } = ann.socket.io.engine;
      transport[direction] = () => {};
      ann.say('lobby', text);
      if (direction === 'onData') await until('the request arrives', () => bob.lines.includes(`ann: ${text}`));
      await Promise.all([once(ann.socket, 'disconnect'), transport.ws.terminate()]);
    }
    ann.say('lobby', 'back');
    await until('the last event arrives', () => [ann, bob].every(({ lines }) => lines.includes('ann: back')));
    const said = ['bob: meanwhile', 'ann: lost', 'ann: unanswered', 'ann: back'];
    assert.deepEqual([ann.lines, bob.lines], [[['lobby', 'user:ann'], ...said], [['lobby', 'user:bob'], ...said]]);
    assert.ok(!(await within('the instance ends', exited, WAIT_MS_MAX))[0]);
  });
}

test('the example ws.mjs connects plain WebSockets across two instances', async (t) => {
  const broker = await Broker.start();
  t.after(() => broker.stop());
  const sockets = [];
  for (let instance = 0; instance < 2; instance += 1) {
    const { url } = await startExample(t, 'ws.mjs', broker);
    const socket = new WebSocket(url.replace('http', 'ws'));
    t.after(() => socket.close());
    await once(socket, 'open');
    sockets.push(socket);
  }
  const heard = Promise.all(sockets.map((socket) => once(socket, 'message')));
  sockets[0].send('hello');
  assert.deepEqual((await heard).map(([message]) => String(message)), ['hello', 'hello']);
});
