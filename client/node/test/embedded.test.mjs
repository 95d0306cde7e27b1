// A broker in the process of the application.

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import dgram from 'node:dgram';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { cpSync, existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, readlinkSync, rmSync, symlinkSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { createAdapter } from '@socket.io/redis-adapter';
import { Emitter } from '@socket.io/redis-emitter';
import { Server } from 'socket.io';
import { io } from 'socket.io-client';
import { freePort } from '../../../cluster-tests/compat/lib/ports.mjs';
import { eventually } from '../../../cluster-tests/compat/lib/wait.mjs';
import { createEmitter } from '../dist/emitter.js';
import { Broker, connect } from '../dist/index.js';

test('clients inside and outside of the process exchange messages', async (t) => {
  const broker = await Broker.start({ shards: 2, clientAddr: '127.0.0.1:0' });
  t.after(() => broker.close());
  const inside = broker.client();
  const outside = connect(broker.clientAddr);
  t.after(() => Promise.all([inside.close(), outside.close()]));
  assert.equal(broker.whyNotReady, null);
  assert.equal((await broker.status()).condition, 'serving');
  await Promise.all([inside.sub.subscribe('news'), outside.sub.subscribe('news')]);
  const heard = Promise.all([inside, outside].map(({ sub }) => once(sub, 'message')));
  assert.equal(await inside.pub.publish('news', 'hello'), 2);
  assert.deepEqual(await heard, [['news', 'hello'], ['news', 'hello']]);
});

/** The number of TCP ports on which this process listens. */
function listeningPorts() {
  const own = readdirSync('/proc/self/fd').filter((fd) => existsSync(`/proc/self/fd/${fd}`)).map((fd) => readlinkSync(`/proc/self/fd/${fd}`));
  const sockets = ['tcp', 'tcp6'].filter((name) => existsSync(`/proc/self/net/${name}`)).flatMap((name) => readFileSync(`/proc/self/net/${name}`, 'utf8').split('\n'));
  return sockets.map((line) => line.trim().split(/ +/)).filter((fields) => fields[3] === '0A' && own.includes(`socket:[${fields[9]}]`)).length;
}

test('a node listens only where the program has asked it to', { skip: process.platform !== 'linux' && 'it reads /proc' }, async () => {
  const peerAddr = `127.0.0.1:${await freePort()}`;
  const member = { peerAddr, peers: [peerAddr], clusterSecretFile: Buffer.from(randomBytes(32).toString('hex')) };
  for (const settings of [{}, member, { clientAddr: '127.0.0.1:0' }, { adminAddr: '127.0.0.1:0' }]) {
    const before = listeningPorts();
    const broker = await Broker.start(settings);
    await broker.ready();
    assert.equal(await broker.client().pub.publish('news', 'hello'), 0);
    const [asked, others] = [true, false].map((isAsked) => ['clientAddr', 'adminAddr'].filter((name) => name in settings === isAsked));
    assert.equal(listeningPorts() - before, asked.length);
    for (const name of asked) assert.match(broker[name], /^127.0.0.1:[1-9]/);
    for (const name of others) assert.throws(() => broker[name], { code: 'INVALID', message: new RegExp(`start it with ${name}: `) });
    await broker.close();
  }
});

test('changes of keys need a dataDir, or ephemeral by name', async (t) => {
  const dataDir = mkdtempSync(path.join(tmpdir(), 'carillon-test-'));
  t.after(() => rmSync(dataDir, { recursive: true }));
  for (const [settings, outcome] of [[{}, /give Broker.start a dataDir/], [{ ephemeral: true }, /^1$/], [{ dataDir }, /^1$/], [{ dataDir }, /^2$/]]) {
    const broker = await Broker.start(settings);
    const { pub } = broker.client();
    assert.match(String(await pub.call('INCR', 'counter').catch((error) => error.message)), outcome);
    assert.deepEqual([await pub.publish('news', 'hello'), await pub.call('GET', 'other')], [0, null]);
    await broker.close();
  }
});

test('a message above the limit is rejected, also by the emitter, and closes nobody', async (t) => {
  const broker = await Broker.start();
  t.after(() => broker.close());
  const { pub, sub } = broker.client();
  const reported = once(pub, 'error');
  await sub.psubscribe('*');
  const [file, heard] = [Buffer.alloc(33 * 1024 * 1024), once(sub, 'pmessage')];
  await assert.rejects(pub.publish('news', file), /payload-bytes-max/);
  await assert.rejects(createEmitter({ pub, sub }).emit('file', file), /payload-bytes-max/);
  await pub.publish('news', 'after');
  assert.deepEqual(await heard, ['*', 'news', 'after']);
  assert.match((await reported)[0].message, /payload-bytes-max/, 'an adapter does not await its events');
});

test('the status of a member can be sent as JSON', async (t) => {
  const peerAddr = `127.0.0.1:${await freePort()}`;
  const broker = await Broker.start({ adminAddr: '127.0.0.1:0', peerAddr, peers: [peerAddr], clusterSecretFile: Buffer.from(randomBytes(32).toString('hex')) });
  t.after(() => broker.close());
  await broker.ready();
  const { incarnation } = JSON.parse(JSON.stringify(await broker.status()));
  assert.ok((await (await fetch(`http://${broker.adminAddr}/status`)).text()).includes(`"incarnation":${incarnation},`));
});

test('an emitter reaches the clients of a server in the same process', async (t) => {
  const broker = await Broker.start();
  const { pub, sub } = broker.client();
  const http = createServer().listen(0);
  const server = new Server(http, { adapter: createAdapter(pub, sub) });
  const browser = io(`http://localhost:${http.address().port}`, { transports: ['websocket'] });
  t.after(async () => {
    browser.close();
    await server.close();
    await broker.close();
  });
  await once(browser, 'connect');
  const heard = once(browser, 'news');
  await eventually('the server is subscribed', async () => (await server.of('/').adapter.serverCount()) === 1);
  new Emitter(broker.client().pub).emit('news', 'hello');
  assert.deepEqual(await heard, ['hello']);
});

test('errors mention settings by their JavaScript names', async () => {
  await assert.rejects(Broker.start({ shards: 99 }), { code: 'INVALID', message: /^shards '99' is invalid; use a whole number from 1 to 64$/ });
  await assert.rejects(Broker.start({ peerAddr: '127.0.0.1:0' }), { message: /clusterSecretFile/ });
  await assert.rejects(Broker.start({ leese: 1 }), { message: /there is no setting leese/ });
});

test('a slow reader receives all messages in order', async (t) => {
  const broker = await Broker.start();
  t.after(() => broker.close());
  const carillon = broker.client();
  t.after(() => carillon.close());
  const { pub, sub } = carillon;
  await sub.subscribe('news');
  const count = 2_000;
  const received = [];
  sub.on('messageBuffer', (_, message) => {
    received.push(message.readUInt32LE());
    if (received.length % 100 === 0) for (const until = performance.now() + 20; performance.now() < until;);
  });
  const payload = Buffer.alloc(20_000);
  const answers = Array.from({ length: count }, (_, number) => {
    payload.writeUInt32LE(number);
    return pub.publish('news', Buffer.from(payload));
  });
  assert.deepEqual(new Set(await Promise.all(answers)), new Set([1]));
  await eventually('all arrived', () => received.length === count, { timeoutMs: 20_000, describe: () => received.length });
  assert.deepEqual(received, Array.from({ length: count }, (_, number) => number));
});

test('clients close with their broker, or move to another one', async (t) => {
  const [broker, remote] = [await Broker.start(), await Broker.start({ clientAddr: '127.0.0.1:0' })];
  t.after(() => remote.close());
  const [own, moving] = [broker.client(), broker.client({ others: remote.clientAddr })];
  t.after(() => moving.close());
  await Promise.all([own, moving].map(({ pub }) => pub.ping()));
  // The other broker lacks the messages of the first one.
  await moving.on('gap', () => {}).sub.subscribe('news');
  const ended = once(own.pub, 'end');
  await broker.close();
  await ended;
  await assert.rejects(own.pub.ping(), { code: 'CLOSED' });
  let heard;
  moving.sub.once('message', (...message) => (heard = message));
  // The reply also counts a subscriber whose resume the other broker is about to refuse.
  await eventually('its subscription has moved', () => moving.pub.publish('news', 'hello').then(() => heard));
  assert.deepEqual(heard, ['news', 'hello']);
});

test('a hundred starts and stops leave no thread and no open file', { skip: process.platform !== 'linux' && 'it reads /proc' }, async () => {
  const left = () => ['task', 'fd'].map((folder) => readdirSync(`/proc/self/${folder}`).length);
  const run = async () => {
    const broker = await Broker.start();
    const carillon = broker.client();
    await carillon.sub.subscribe('news');
    await carillon.pub.publish('news', 'hello');
    await carillon.close();
    await broker.close();
  };
  for (let round = 0; round < 5; round += 1) await run();
  const before = left();
  for (let round = 0; round < 100; round += 1) await run();
  // The process shares a few threads, which end after some seconds without work.
  await eventually('as before', () => left().every((count, index) => count <= before[index] + 2), { timeoutMs: 15_000, describe: () => `${before} ${left()}` });
});

/** UDP ports that are free now. */
async function freeAddresses(count) {
  const sockets = Array.from({ length: count }, () => dgram.createSocket('udp4').bind(0, '127.0.0.1'));
  await Promise.all(sockets.map((socket) => once(socket, 'listening')));
  const addresses = sockets.map((socket) => `127.0.0.1:${socket.address().port}`);
  sockets.forEach((socket) => socket.close());
  return addresses;
}

/** Starts three instances of an example, which print their addresses and process ids. Returns a browser for each. */
async function startThree(t, cwd, words, env) {
  const starter = spawn(process.execPath, words, { cwd, env: { ...process.env, ...env, PEERS: (await freeAddresses(3)).join() } });
  const example = { printed: '', browsers: [] };
  for (const stream of [starter.stdout, starter.stderr]) stream.on('data', (text) => (example.printed += text));
  const processes = () => [...example.printed.matchAll(/process (\d+)/g)].map(([, id]) => Number(id));
  t.after(() => {
    starter.kill('SIGKILL');
    for (const id of processes()) try { process.kill(id, 'SIGKILL'); } catch {}
  });
  const urls = await eventually('three instances listen', () => {
    const found = [...example.printed.matchAll(/http:\S+/g)].map(([url]) => url);
    return found.length === 3 && processes().length === 3 && found;
  }, { timeoutMs: 30_000, describe: () => example.printed });
  example.browsers = urls.map((url) => {
    const browser = io(url, { transports: ['websocket'] });
    t.after(() => browser.close());
    return browser;
  });
  await eventually('browsers are connected', () => example.browsers.every(({ connected }) => connected));
  example.killOne = async () => {
    process.kill(processes()[0], 'SIGKILL');
    return eventually('one browser has lost its instance', () => {
      const left = example.browsers.filter(({ connected }) => connected);
      return left.length === 2 && left;
    });
  };
  return example;
}

test('three instances share rooms without a broker process, also after a crash', async (t) => {
  const example = await startThree(t, fileURLToPath(new URL('../examples', import.meta.url)), ['instances.mjs'], { PORT: '0' });
  const said = new Map(example.browsers.map((browser) => [browser, []]));
  for (const [browser, texts] of said) browser.on('said', (text) => texts.push(text));
  example.browsers[0].emit('say', 'hello');
  await eventually('all have it', () => [...said.values()].every((texts) => texts.includes('hello')), { describe: () => example.printed });

  const others = await example.killOne();
  const words = Array.from({ length: 50 }, (_, number) => `word ${number}`);
  for (const word of words) others[0].emit('say', word);
  const heard = () => others.map((browser) => said.get(browser).filter((text) => text.startsWith('word')).join());
  await eventually('the others have every word, once and in order', () => heard().every((text) => text === words.join()), { timeoutMs: 10_000, describe: () => `${heard()} ${example.printed}` });
});

test('the example of the README runs as it stands', async (t) => {
  const [, code] = /```js\n(.*?)```/s.exec(readFileSync(new URL('../../../README.md', import.meta.url), 'utf8'));
  const ports = [await freePort(), await freePort(), await freePort()];
  const addresses = ports.map((port) => `127.0.0.1:${port}`);
  const SECRET = randomUUID();
  const servers = ports.map((PORT, index) => {
    const env = { ...process.env, PORT, PEER_ADDR: addresses[index], PEERS: addresses.join(), SECRET };
    // In this folder, "carillon" is the package itself.
    return spawn(process.execPath, ['--input-type=module', '--eval', code], { env, cwd: new URL('..', import.meta.url), stdio: 'inherit' });
  });
  const browsers = addresses.map((address) => io(`http://${address}`, { transports: ['websocket'], reconnectionDelayMax: 200 }));
  t.after(() => {
    for (const browser of browsers) browser.close();
    for (const server of servers) server.kill('SIGKILL');
  });
  const hearing = new Set();
  for (const browser of browsers) browser.on('said', () => hearing.add(browser));
  await eventually('all hear the first one', () => browsers[0].emit('say', 'hello') && hearing.size === 3, { timeoutMs: 30_000 });
  servers[0].kill('SIGTERM');
  assert.deepEqual(await once(servers[0], 'exit'), [0, null]);
});

test('the chat demo needs no broker process', async (t) => {
  const folder = mkdtempSync(path.join(tmpdir(), 'carillon-chat-'));
  t.after(() => rmSync(folder, { recursive: true }));
  cpSync(new URL('../../../deploy/examples/socketio-chat', import.meta.url), folder, { recursive: true, filter: (file) => path.basename(file) !== 'node_modules' });
  mkdirSync(path.join(folder, 'node_modules'));
  const own = fileURLToPath(new URL('..', import.meta.url));
  symlinkSync(own, path.join(folder, 'node_modules/carillon'));
  for (const name of ['@socket.io', 'ioredis', 'socket.io']) symlinkSync(path.join(own, 'node_modules', name), path.join(folder, 'node_modules', name));

  const example = await startThree(t, folder, ['start.mjs', '--port', '0'], { BROKER: 'embedded' });
  const ask = async (browser, event, request) => {
    const answer = await browser.timeout(5_000).emitWithAck(event, request);
    assert.ok(answer.ok, `${answer.error} ${example.printed}`);
  };
  for (const [index, browser] of example.browsers.entries()) await ask(browser, 'enter', { name: `user ${index}`, rooms: ['lobby'] });
  const allHear = async (browsers, text) => {
    const heard = Promise.all(browsers.map((browser) => once(browser, 'message')));
    await ask(browsers.at(-1), 'say', { id: randomUUID(), room: 'lobby', text });
    assert.deepEqual((await heard).map(([message]) => message.text), browsers.map(() => text));
  };
  await allHear(example.browsers, 'hello');
  await allHear(await example.killOne(), 'still here');
});
