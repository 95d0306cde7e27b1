#!/usr/bin/env node
// The command `carillon`: runs the binary for this platform.

import { spawn } from 'node:child_process';
import { missingBinary, platform, platformFile } from './platform.js';
import { exitCode, FORWARDED_SIGNALS } from './signals.js';
import { canCompile, compiledBinary } from './source-build.js';

/** `EX_UNAVAILABLE` of sysexits.h. */
const EXIT_UNAVAILABLE = 69;

function fail(text: string): never {
  console.error(`carillon: ${text}`);
  process.exit(EXIT_UNAVAILABLE);
}

function run(binary: string): void {
  const child = spawn(binary, process.argv.slice(2), { stdio: 'inherit' });
  // The node must drain its clients.
  for (const signal of FORWARDED_SIGNALS) process.on(signal, () => child.kill(signal));
  child.on('error', (error) => fail(`cannot run ${binary}: ${error.message}; remove it and install the package again`));
  child.on('exit', (code, signal) => process.exit(exitCode(code, signal)));
}

const released = platformFile('carillon');
if (released) run(released);
else if (canCompile()) compiledBinary().then(run, (error: Error) => fail(error.message));
else fail(missingBinary(`no broker for ${platform()} is installed`));
