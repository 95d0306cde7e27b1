// The command `carillon` in a package with sources. Cargo is real; a small program stands in for the broker.

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { until } from './pods/until.mjs';

const MAIN = 'broker/carillon/src/main.rs';
const printing = (text) => `fn main() { print!("${text} {}", std::env::args().nth(1).unwrap()); }`;

const FILES = {
  'Cargo.toml': '[workspace]\nmembers = ["broker/carillon"]\n[profile.dist]\ninherits = "dev"',
  'Cargo.lock': 'version = 4\n\n[[package]]\nname = "carillon"\nversion = "0.0.0"\n',
  '.cargo/config.toml': '',
  'client/lib.rs': '',
  'proto/lib.rs': '',
  'broker/carillon/Cargo.toml': '[package]\nname = "carillon"\nversion = "0.0.0"',
  // Pauses the build while the file `pause` exists beside the package.
  'broker/carillon/build.rs': `fn main() {
    while std::path::Path::new("../../../pause").exists() {
      std::fs::write("../../../paused", "").unwrap();
      std::thread::sleep(std::time::Duration::from_millis(20));
    }
  }`,
  [MAIN]: printing('first'),
};

function setUp(t) {
  const folder = mkdtempSync(join(tmpdir(), 'carillon-source-'));
  t.after(() => rmSync(folder, { recursive: true }));
  const at = (name) => join(folder, name);

  function install(name, changes) {
    rmSync(at(name), { recursive: true, force: true });
    cpSync(new URL('../dist', import.meta.url), at(`${name}/dist`), { recursive: true });
    for (const [file, text] of Object.entries({ ...FILES, ...changes })) {
      mkdirSync(dirname(at(`${name}/${file}`)), { recursive: true });
      writeFileSync(at(`${name}/${file}`), text);
    }
  }

  function start(name, env) {
    const child = spawn(process.execPath, [at(`${name}/dist/bin.js`), 'dev'], { env: { ...process.env, XDG_CACHE_HOME: at('cache'), ...env } });
    const printed = { stdout: '', stderr: '' };
    for (const stream of Object.keys(printed)) child[stream].on('data', (text) => (printed[stream] += text));
    return { child, printed, ended: once(child, 'close').then(([code]) => ({ code, ...printed })) };
  }

  install('app');
  return { at, install, start };
}

test('the broker is compiled once for each source', async (t) => {
  const { at, install, start } = setUp(t);
  const files = readdirSync(at('app'), { recursive: true });
  const first = await start('app').ended;
  assert.equal(first.stdout, 'first dev', first.stderr);
  assert.match(first.stderr, /Compiling.* carillon/);
  assert.deepEqual(readdirSync(at('app'), { recursive: true }), files, 'node_modules can be read-only');
  assert.ok(!readdirSync(at('cache'), { recursive: true }).some((name) => name.endsWith('target')));

  install('app');
  assert.deepEqual(await start('app', { PATH: at('empty') }).ended, { code: 0, stdout: 'first dev', stderr: '' });

  install('app', { [MAIN]: printing('newer') });
  assert.equal((await start('app').ended).stdout, 'newer dev');
});

test('a signal stops the build, and the next command completes it', async (t) => {
  const { at, start } = setUp(t);
  writeFileSync(at('pause'), '');
  const { child, ended } = start('app');
  await until('the build runs', () => existsSync(at('paused')));
  child.kill('SIGTERM');
  // Cargo has the same stderr, so this also waits for its end.
  assert.equal((await ended).code, 143);
  rmSync(at('pause'));
  assert.equal((await start('app').ended).stdout, 'first dev');
});

test('commands that start during a build wait for it', async (t) => {
  const { at, install, start } = setUp(t);
  writeFileSync(at('pause'), '');
  const first = start('app');
  await until('the build runs', () => existsSync(at('paused')));
  install('other');
  const others = [start('app'), start('other')];
  await until('the others wait', () => others.every(({ printed }) => printed.stderr.includes('Blocking')));
  rmSync(at('pause'));
  for (const { ended } of [first, ...others]) assert.equal((await ended).stdout, 'first dev', (await ended).stderr);
});

test('an impossible or failed build says what to do', async (t) => {
  const { at, install, start } = setUp(t);
  install('app', { [MAIN]: 'not Rust' });
  for (const [env, message] of [
    [{ PATH: at('empty') }, /cargo is not on the PATH.*rustup.*docker build/s],
    [{ XDG_CACHE_HOME: at('app/Cargo.toml') }, /set XDG_CACHE_HOME/],
    [{}, /not Rust.*cargo ended with code 101/s],
  ]) {
    const { code, stderr } = await start('app', env).ended;
    assert.match(stderr, message);
    assert.equal(code, 69);
  }
});
