#!/usr/bin/env node
// The command `carillon`: runs the binary for this platform.

import { spawn } from 'node:child_process';
import { constants } from 'node:os';
import { missingBroker, platformFile } from './platform.js';

/** `EX_UNAVAILABLE` of sysexits.h. */
const EXIT_UNAVAILABLE = 69;

function fail(text: string): never {
  console.error(`carillon: ${text}`);
  process.exit(EXIT_UNAVAILABLE);
}

const binary = platformFile('carillon') ?? fail(missingBroker());
const child = spawn(binary, process.argv.slice(2), { stdio: 'inherit' });
// A supervisor signals only this process, and the node must drain its clients.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(signal, () => child.kill(signal));
child.on('error', (error) => fail(`cannot run ${binary}: ${error.message}; install its package again`));
child.on('exit', (code, signal) => process.exit(signal ? 128 + constants.signals[signal] : code));
