// Compiles the broker. Only a package that was installed from a git address contains its source.

import { spawn, spawnSync } from 'node:child_process';
import { createHash, type Hash } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, mkdirSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { homedir } from 'node:os';
import path from 'node:path';
import { missingBinary, platform } from './platform.js';
import { exitCode, FORWARDED_SIGNALS } from './signals.js';

const PACKAGE = path.join(__dirname, '..');
/** The files and folders that determine the binary. */
const SOURCES = ['Cargo.toml', 'Cargo.lock', '.cargo', 'broker', 'client', 'proto'];
/** How often a process checks whether another one has finished the same build. */
const POLL_MS = 200;

export function canCompile(): boolean {
  return ['linux', 'darwin'].includes(process.platform) && existsSync(path.join(PACKAGE, 'Cargo.lock'));
}

/** Returns the path of the binary, and compiles it the first time. An interrupted build continues with the next call. */
export async function compiledBinary(): Promise<string> {
  const folder = cacheFolder();
  const binary = path.join(folder, 'bin', 'carillon');
  if (existsSync(binary)) return binary;

  const code = await runCargo(folder, () => existsSync(binary));
  if (!existsSync(binary)) throw new Error(missingBinary(`cargo ended with code ${code}; correct the error above and try again`));
  // The intermediate files are large. If another cargo still writes some, its parent removes them.
  await rm(path.join(folder, 'target'), { recursive: true, force: true }).catch(() => {});
  return binary;
}

/** Outside node_modules, which can be read-only and which `npm ci` removes. Another source has another folder. */
function cacheFolder(): string {
  const hash = createHash('sha256');
  for (const name of SOURCES) addToHash(hash, name);
  const cache = process.env.XDG_CACHE_HOME || path.join(homedir(), '.cache');
  return path.resolve(cache, 'carillon', `${platform()}-${hash.digest('hex').slice(0, 16)}`);
}

function addToHash(hash: Hash, name: string): void {
  const file = path.join(PACKAGE, name);
  if (statSync(file).isDirectory()) {
    const entries = readdirSync(file).filter((entry) => entry !== 'node_modules');
    entries.sort();
    for (const entry of entries) addToHash(hash, path.join(name, entry));
  } else {
    hash.update(`\0${name}\0`).update(readFileSync(file));
  }
}

/** Returns cargo's exit code. Cargo locks the folder against a second build, and renames the complete binary into place. */
async function runCargo(folder: string, isDone: () => boolean): Promise<number> {
  if (spawnSync('cargo', ['--version']).error) throw new Error(missingBinary('cannot compile the broker: cargo is not on the PATH'));
  try {
    mkdirSync(folder, { recursive: true });
  } catch (cause) {
    throw new Error(`${(cause as Error).message}; set XDG_CACHE_HOME to a writable folder`, { cause });
  }
  console.error(`carillon: compiling the broker once, into ${folder}. This takes several minutes.`);
  const folders = ['--path', 'broker/carillon', '--root', folder, '--target-dir', path.join(folder, 'target')];
  const cargo = spawn('cargo', ['install', '--locked', '--profile=dist', '--force', ...folders], {
    cwd: PACKAGE,
    // Without this PATH, cargo advises the user to extend it.
    env: { CARGO_PROFILE_DIST_DEBUG: 'false', ...process.env, PATH: `${process.env.PATH}:${path.join(folder, 'bin')}` },
    // Standard input and output belong to the broker.
    stdio: ['ignore', process.stderr, process.stderr],
    // A process group: cargo does not pass signals to its compilers.
    detached: true,
  });
  const stop = () => {
    try {
      if (cargo.pid) process.kill(-cargo.pid, 'SIGTERM');
    } catch {
      // The process has just ended.
    }
  };
  const interrupt = (signal: NodeJS.Signals) => {
    stop();
    process.exit(exitCode(null, signal));
  };
  const poll = setInterval(() => isDone() && stop(), POLL_MS);
  for (const signal of FORWARDED_SIGNALS) process.on(signal, interrupt);
  try {
    const [code, signal] = await once(cargo, 'exit');
    return exitCode(code, signal);
  } finally {
    clearInterval(poll);
    for (const signal of FORWARDED_SIGNALS) process.off(signal, interrupt);
  }
}
