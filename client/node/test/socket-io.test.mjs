// The versions of Socket.IO with which the adapter works. All other tests use the newest one.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

const PACKAGE = fileURLToPath(new URL('..', import.meta.url));
const MODULES = join(PACKAGE, 'node_modules');
const { peerDependencies, devDependencies } = JSON.parse(readFileSync(join(PACKAGE, 'package.json'), 'utf8'));
const ADVICE = `install socket.io ${peerDependencies['socket.io']} and socket.io-adapter ${peerDependencies['socket.io-adapter']}`;

const node = (args, options) => promisify(execFile)(process.execPath, args, options);

/** Starts a server in a new project. `prepare` fills its `node_modules`. Returns the error with which it ends. */
async function errorAtStart(t, prepare) {
  const folder = mkdtempSync(join(tmpdir(), 'carillon-versions-'));
  t.after(() => rmSync(folder, { recursive: true }));
  cpSync(join(PACKAGE, 'dist'), join(folder, 'dist'), { recursive: true });
  mkdirSync(join(folder, 'node_modules'));
  prepare(join(folder, 'node_modules'));
  const program = `
    const carillon = require('./dist').connect('unix://' + process.cwd() + '/no-broker').on('error', () => {});
    new (require('socket.io').Server)({ adapter: require('./dist/adapter').createAdapter(carillon, { identify: 'no-logins' }), connectionStateRecovery: {} });
    setImmediate(process.exit);`;
  const { stderr } = await node(['--eval', program], { cwd: folder, env: { ...process.env, NODE_PATH: MODULES } }).catch((error) => error);
  return /^\w*Error: (.*)/m.exec(stderr)?.[1];
}

const lacking = (names) => `carillon/adapter cannot use this version of Socket.IO, which lacks ${names}; ${ADVICE}`;

test('random programs match the model with the oldest version', async () => {
  assert.equal(devDependencies['socket.io-oldest'], `npm:socket.io@${peerDependencies['socket.io'].slice('^'.length)}`);
  // This version gives a child namespace no listeners if `io.of` creates it, as the programs do.
  const run = node(['test/model/run.mjs', '--times', '12', '--mode', 'mixed', '--without', 'child'], { cwd: PACKAGE, env: { ...process.env, SOCKET_IO: 'socket.io-oldest' } });
  assert.match((await run.catch((error) => error)).stdout, /12 programs.* 0 failed/);
});

test('an older version fails at the start, with the cause', async (t) => {
  const old = join(MODULES, 'socket.io-4.5');
  const install = (modules) => symlinkSync(old, join(modules, 'socket.io'));
  assert.equal(await errorAtStart(t, install), lacking('Namespace._createSocket, Namespace._doConnect'));
  const withItsAdapter = (modules) => install(modules) ?? symlinkSync(join(old, 'node_modules/socket.io-adapter'), join(modules, 'socket.io-adapter'));
  assert.equal(await errorAtStart(t, withItsAdapter), lacking('ClusterAdapter in socket.io-adapter'));
});

test('a renamed private name fails at the start', async (t) => {
  assert.equal(await errorAtStart(t, () => {}), undefined);
  for (const [owner, name] of [['Namespace', '_doConnect'], ['Socket', '_cleanup']]) {
    const error = await errorAtStart(t, (modules) => {
      const file = join(modules, `socket.io/dist/${owner.toLowerCase()}.js`);
      cpSync(join(MODULES, 'socket.io'), dirname(dirname(file)), { recursive: true });
      writeFileSync(file, readFileSync(file, 'utf8').replaceAll(name, `${name}2`));
    });
    assert.equal(error, lacking(`${owner}.${name}`));
  }
});
