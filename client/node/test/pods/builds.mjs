// Builds of this package: the present one, and those of earlier commits.

import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

const PACKAGE = fileURLToPath(new URL('../..', import.meta.url));

/** SOCKET_IO names another version: `socket.io-oldest`. */
export const { Server } = await import(process.env.SOCKET_IO ?? 'socket.io');

/** The exports of a build; older ones have fewer. CARILLON_DIST names another build, to compare it. */
export async function load(dist = process.env.CARILLON_DIST ?? join(PACKAGE, 'dist')) {
  const files = ['index.js', 'adapter.js', 'emitter.js'].map((name) => join(dist, name)).filter(existsSync);
  return Object.assign({}, ...(await Promise.all(files.map((file) => import(file)))));
}

/** The options of the adapter for an application without logins. The releases, which `dist` names, need none. */
export const withoutLogins = (dist) => (dist ? {} : { identify: 'no-logins' });

export function hasCommit(commit) {
  return spawnSync('git', ['cat-file', '-e', commit], { cwd: PACKAGE }).status === 0;
}

/** Builds a commit in an empty folder. Returns its `dist`. */
export function build(commit, folder) {
  const input = execFileSync('git', ['archive', commit, 'src', 'tsconfig.json', 'package.json'], { cwd: PACKAGE });
  execFileSync('tar', ['--extract', '--directory', folder], { input });
  symlinkSync(join(PACKAGE, 'node_modules'), join(folder, 'node_modules'));
  execFileSync(join(PACKAGE, 'node_modules/.bin/tsc'), ['--project', folder, '--noCheck']);
  return join(folder, 'dist');
}
