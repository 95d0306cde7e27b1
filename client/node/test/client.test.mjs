// The client with slow, faulty and dead servers.

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { setTimeout as pause } from 'node:timers/promises';
import { eventually, within } from '../../../cluster-tests/compat/lib/wait.mjs';
import { connect } from '../dist/index.js';
import { settingsOf } from '../dist/options.js';
import { FakeServer } from './lib/fake-server.mjs';

const PUBLISHED = ([verb]) => (verb === 'PUBLISH' ? ':1\r\n' : undefined);

/** A client that ends with the test, and its errors. */
function open(t, servers, options) {
  const carillon = connect(servers, options);
  const errors = [];
  carillon.on('error', (error) => errors.push(error));
  t.after(() => [carillon.pub, carillon.sub].map((client) => client.disconnect()));
  return { carillon, errors, pub: carillon.pub, sub: carillon.sub };
}

async function server(t, answer) {
  const fake = await FakeServer.start(answer);
  t.after(() => fake.stop());
  return fake;
}

test('publishes wait for a server and keep their order', async (t) => {
  const first = await server(t, PUBLISHED);
  const { pub } = open(t, first.address);
  const counts = await Promise.all(['a', 'b', 'c'].map((text) => pub.publish('news', text)));
  assert.deepEqual(counts, [1, 1, 1]);
  assert.deepEqual(first.commands.map((words) => words[2]), ['a', 'b', 'c']);
});

test('a publish fails with an error event if no server is available in time', async (t) => {
  const { carillon, errors, pub } = open(t, '127.0.0.1:1', { queueMsMax: 100, queueBytesMax: 2_000 });
  const waiting = pub.publish('news', 'x');
  await assert.rejects(waiting, { code: 'EXPIRED' });
  await eventually('an error event says so', () => errors.some(({ code }) => code === 'EXPIRED'));
  assert.equal(carillon.stats.expired, 1);
});

test('a full queue rejects new commands with a single error event', async (t) => {
  const { carillon, errors, pub } = open(t, '127.0.0.1:1', { queueBytesMax: 2_000 });
  const settled = Array.from({ length: 100 }, () => pub.publish('news', 'x'.repeat(100)));
  await assert.rejects(settled.at(-1), { code: 'QUEUE_FULL' });
  const full = () => errors.filter(({ code }) => code === 'QUEUE_FULL');
  await eventually('an error event says so', () => full().length > 0);
  assert.equal(full().length, 1);
  assert.equal(full()[0].message.split(' ')[0], String(carillon.stats.queueFull));
  assert.ok(carillon.stats.queueFull > 90, `${carillon.stats.queueFull} were rejected`);
});

test('refused publishes are reported in one error event with the text of the server', async (t) => {
  const first = await server(t, ([verb]) => (['PUBLISH', 'XADD'].includes(verb) ? '-NOPERM of the test\r\n' : undefined));
  const { errors, pub } = open(t, first.address);
  await Promise.allSettled([pub.publish('news', 'a'), pub.publish('news', 'b'), pub.call('XADD', 'stream', '*', 'a', 'b')]);
  await eventually('an error event says so', () => errors.length > 0);
  assert.deepEqual(errors.map(({ code, message }) => [code, message]), [['REPLY', '3 commands failed: NOPERM of the test']]);
});

for (const [unanswered, copies] of [['fail', 1], ['repeat', 2]]) {
  test(`a publish without a reply is sent ${copies} time(s) with unanswered: '${unanswered}'`, async (t) => {
    const first = await server(t, ([verb]) => (verb === 'PUBLISH' && first.commands.length > 0 ? ':1\r\n' : undefined));
    const { carillon, errors, pub } = open(t, first.address, { unanswered });
    const lost = pub.publish('news', 'lost');
    await eventually('the server has it', () => first.commands.length === 1);
    first.reset();
    await once(pub, 'close');
    const next = pub.publish('news', 'next');
    assert.equal(await next, 1);
    assert.equal(first.commands.filter((words) => words[2] === 'lost').length, copies);
    assert.equal(first.commands.at(-1)[2], 'next', 'they keep their order');
    assert.equal(carillon.stats.unanswered, 2 - copies);
    if (unanswered === 'repeat') return assert.equal(await lost, 1);
    await assert.rejects(lost, { code: 'UNANSWERED' });
    await eventually('an error event says so', () => errors.some(({ code }) => code === 'UNANSWERED'));
  });
}

test('a transaction without a reply is sent again completely', async (t) => {
  let execs = 0;
  const answers = { MULTI: '+OK\r\n', GET: '+QUEUED\r\n', EXISTS: '+QUEUED\r\n' };
  const first = await server(t, ([verb], socket) => {
    if (verb !== 'EXEC') return answers[verb];
    execs += 1;
    if (execs === 1) socket.destroy();
    return '*2\r\n$1\r\nv\r\n:1\r\n';
  });
  const { pub } = open(t, first.address);
  const [done, next] = [pub.multi().get('key').call('EXISTS', 'key').exec(), pub.get('other')];
  assert.deepEqual(await done, [[null, 'v'], [null, 1]]);
  await next;
  const verbs = ['MULTI', 'GET', 'EXISTS', 'EXEC'];
  assert.deepEqual(first.commands.map(([verb]) => verb).slice(-5), [...verbs, 'GET']);
});

test('thousands of subscriptions can follow a waiting publish', async (t) => {
  const first = await server(t, PUBLISHED);
  const { pub } = open(t, first.address);
  const publish = pub.publish('news', 'x');
  await Promise.all(Array.from({ length: 50_000 }, (_, index) => pub.unsubscribe(`name${index}`)));
  assert.equal(await publish, 1);
});

test('a command that only reads is sent again after a reconnect', async (t) => {
  const first = await server(t, ([verb]) => (verb === 'PUBSUB' && first.commands.length > 0 ? '*2\r\n$1\r\na\r\n:3\r\n' : undefined));
  const { pub } = open(t, first.address);
  const count = pub.send_command('PUBSUB', ['NUMSUB', 'a']);
  await eventually('the server has it', () => first.commands.length === 1);
  first.reset();
  assert.deepEqual(await count, ['a', 3]);
});

test('unhandled rejections do not end the process', () => {
  const program = `
    import { connect } from ${JSON.stringify(new URL('../dist/index.js', import.meta.url).href)};
    const { pub, sub } = connect('127.0.0.1:1', { queueMsMax: 50, queueBytesMax: 500 });
    for (let count = 0; count < 10; count += 1) pub.publish('a', 'b');
    // Socket.IO's adapters await this, and Socket.IO has no handler for a rejection.
    const count = async () => Number((await pub.send_command('PUBSUB', ['NUMSUB', 'a']))[1]);
    count();
    pub.connect();
    pub.multi().get('a').exec();
    sub.subscribe('a');
    setTimeout(() => {
      pub.disconnect();
      sub.disconnect();
      count();
      setTimeout(() => console.log('alive'), 100);
    }, 300);`;
  const { status, stdout, stderr } = spawnSync(process.execPath, ['--input-type=module', '--eval', program], { encoding: 'utf8' });
  assert.equal(status, 0, stderr);
  assert.equal(stdout, 'alive\n');
  assert.match(stderr, /\[carillon\] cannot connect to 127\.0\.0\.1:1: /, 'without a listener, errors are printed');
});

test('the client leaves a silent server', async (t) => {
  const silent = await server(t, ([verb]) => (verb === 'PING' && silent.isSilent ? '' : undefined));
  const { pub } = open(t, silent.address, { silenceMsMax: 200 });
  await pub.connect();
  silent.isSilent = true;
  const [reason] = await once(pub, 'close');
  assert.match(reason.message, /silent for 200 ms/);
});

test('a server is not silent while XREAD blocks', async (t) => {
  const blocked = new Set();
  const first = await server(t, ([verb], socket) => {
    if (verb === 'XREVRANGE') return '*0\r\n';
    if (verb === 'XREAD') blocked.add(socket);
    return blocked.has(socket) ? '' : undefined;
  });
  const { carillon, pub, sub } = open(t, first.address, { silenceMsMax: 100 });
  const closed = once(sub, 'close');
  void pub.call('XREAD', 'BLOCK', 0, 'STREAMS', 'block', '$');
  void sub.call('XREAD', 'COUNT', 1, 'BLOCK', 200, 'STREAMS', 'block', '$');
  const begun = performance.now();
  await closed;
  assert.ok(performance.now() - begun >= 250, 'the limit includes the time of BLOCK');
  assert.equal(pub.stats.lost, 0, 'BLOCK 0 has no limit');
  assert.equal(carillon.stats.lost, 1);
});

test('an invalid channel name does not affect other subscriptions', async (t) => {
  const asked = [];
  const first = await server(t, ([verb, ...words]) => (verb === 'CARILLON' ? (asked.push(words), '+OK\r\n') : undefined));
  const { sub } = open(t, first.address, { api: 'node-redis' });
  for (const name of [undefined, 42, ['good', null]]) assert.throws(() => sub.subscribe(name, () => {}), TypeError);
  await sub.subscribe(['good', Buffer.from('bytes')], () => {});
  assert.deepEqual(asked, [['SUBSCRIBE', 'CHANNELS', '2', 'good', 'bytes']]);
});

test('a connection that the client cannot use is closed', async (t) => {
  const first = await server(t);
  const { sub } = open(t, first.address);
  const { attach } = sub.subscriptions;
  sub.subscriptions.attach = () => {
    sub.subscriptions.attach = attach;
    throw new Error('of the test');
  };
  const [error] = await once(sub, 'error');
  assert.match(error.message, /of the test/);
  await once(sub, 'ready');
  await eventually('only two connections are open', () => first.sockets.size === 2);
});

test('a client without interrupted subscriptions reports no gap', async (t) => {
  const confirm = (verb, name) => `>3\r\n$${verb.length}\r\n${verb.toLowerCase()}\r\n$${name.length}\r\n${name}\r\n:1\r\n`;
  const first = await server(t, ([verb, name]) => (verb.endsWith('SUBSCRIBE') ? confirm(verb, name) : undefined));
  const { carillon, sub } = open(t, first.address);
  await sub.subscribe('old');
  first.reset();
  await once(sub, 'close');
  await sub.unsubscribe('old');
  await sub.subscribe('new');
  assert.equal(carillon.stats.gaps, 0);
});

test('new subscriptions work after a refused one was removed during a disconnect', async (t) => {
  const position = '>3\r\n$17\r\ncarillon-position\r\n:1\r\n*2\r\n$1\r\na\r\n:1\r\n';
  // The server refuses to resume. It dies while the client looks for the refused name.
  const answers = [`${position}+OK\r\n`, '-NOPERM of the test\r\n', 'dies'];
  const first = await server(t, ([verb], socket) => {
    if (verb !== 'CARILLON') return undefined;
    const answer = answers.shift() ?? '+OK\r\n';
    if (answer !== 'dies') return answer;
    socket.destroy();
    return '';
  });
  const { sub } = open(t, first.address);
  await sub.subscribe('old');
  first.reset();
  await once(sub, 'close');
  await once(sub, 'close');
  await sub.unsubscribe('old');
  await within('the subscription', sub.subscribe('new'));
});

test('reconnects to a server that closes immediately use backoff', async (t) => {
  let connections = 0;
  const rude = await server(t, ([verb], socket) => {
    if (verb !== 'CLIENT') return undefined;
    connections += 1;
    setImmediate(() => socket.destroy());
    return undefined;
  });
  open(t, rude.address);
  await pause(1_000);
  // Two clients, whose pauses begin at 25 ms and double.
  assert.ok(connections >= 4 && connections <= 20, `${connections} connections in a second`);
});

test('the client connects to the server that responds', async (t) => {
  const living = await server(t, PUBLISHED);
  const mute = await server(t, () => '');
  const { pub } = open(t, [mute.address, '127.0.0.1:1', living.address]);
  const begun = performance.now();
  assert.equal(await pub.publish('a', 'b'), 1);
  assert.equal(pub.server, living.address);
  assert.ok(performance.now() - begun < 1_500, 'none is waited for longer than 250 ms');
});

test('the client asks each server for missed messages before it reports a gap', async (t) => {
  const position = '>3\r\n$17\r\ncarillon-position\r\n:1\r\n*2\r\n$1\r\na\r\n:1\r\n';
  const asked = [];
  const start = (has) =>
    server(t, ([verb, , ...words], socket) => {
      if (verb !== 'CARILLON') return undefined;
      if (!words.includes('COMPLETE')) return `${position}+OK\r\n`;
      asked.push(socket.localPort);
      return has() ? `${position}+OK\r\n` : '-GAP messages of 1 origins are not kept any more\r\n';
    });
  const servers = [await start(() => false), await start(() => false), await start(() => true)];
  const { sub } = open(t, servers.map(({ address }) => address), { backoffMsMax: 50 });
  const gaps = [];
  sub.on('gap', (gap) => gaps.push(gap));
  await sub.subscribe('news');
  // Earlier failures must not matter: the client once asked the same server again because it had failed less often.
  for (let round = 0; round < 10; round += 1) {
    const resumed = once(sub, 'resumed');
    for (const { sockets } of servers) for (const socket of sockets) socket.destroy();
    await resumed;
  }
  assert.deepEqual(gaps, []);
  assert.ok(asked.length <= 30, `${asked.length} questions for 10 reconnects`);
});

test('an exception of a listener does not affect later messages', () => {
  const program = `
    import { connect } from ${JSON.stringify(new URL('../dist/index.js', import.meta.url).href)};
    import { FakeServer } from ${JSON.stringify(new URL('./lib/fake-server.mjs', import.meta.url).href)};
    const push = (text) => '>3\\r\\n$7\\r\\nmessage\\r\\n$1\\r\\na\\r\\n$1\\r\\n' + text + '\\r\\n';
    const server = await FakeServer.start(([verb]) => verb === 'CARILLON' ? '+OK\\r\\n' + push('1') + push('2') : undefined);
    process.on('uncaughtException', (error) => console.log(error.message));
    const { pub, sub } = connect(server.address);
    sub.on('message', (channel, text) => { if (text === '1') throw new Error('of the application'); console.log(text); process.exitCode = 7; setImmediate(() => process.exit()); });
    sub.subscribe('a');`;
  const { status, stdout, stderr } = spawnSync(process.execPath, ['--input-type=module', '--eval', program], { encoding: 'utf8', timeout: 10_000 });
  assert.equal(status, 7, stderr);
  assert.equal(stdout, '2\nof the application\n');
});

test('invalid options and addresses throw an error', () => {
  assert.throws(() => connect(''), { code: 'INVALID' });
  assert.throws(() => connect('http://localhost'), /'http:\/\/localhost' is not a valid address/);
  assert.throws(() => connect('redis://user:secret@host:99999'), (error) => !error.message.includes('secret'));
  assert.throws(() => connect('localhost', { queueBytes: 1 }), /unknown option 'queueBytes'/);
  assert.throws(() => connect('localhost', { queueMsMax: -1 }), /queueMsMax is -1/);
  assert.throws(() => connect('localhost', { unanswered: 'maybe' }), /'repeat' or 'fail'/);
});

test('the README lists every option with its default', () => {
  const readme = readFileSync(new URL('../README.md', import.meta.url), 'utf8');
  const rows = readme.split('## Options')[1].split('##')[0].split('\n').filter((line) => line.startsWith('| `'));
  const written = new Map();
  for (const row of rows) {
    const [, names, defaults] = row.split('|').map((cell) => cell.trim());
    const values = defaults.split(', ').map((value) => (value === 'none' ? undefined : JSON.parse(value.replaceAll('`', ''))));
    names.split(', ').forEach((name, index) => written.set(name.replaceAll('`', ''), values[index]));
  }
  written.delete('api');
  assert.deepEqual(new Map([...written].filter(([, value]) => value !== undefined)), new Map(Object.entries(settingsOf({}))));
  assert.throws(() => settingsOf({ nonsense: 1 }), (error) => [...written.keys()].every((name) => error.message.includes(name)));
});
