// What an operator runs, each beside the nearest thing at a Redis. A side has its own `operator`, with the same methods.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdtempDisposable } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { fill } from './commands.mjs';
import { isListening, syncingRedis } from '../benchmark.mjs';
import { carillonBinary } from '../../compat/lib/binary.mjs';
import { freePort } from '../../compat/lib/ports.mjs';
import { Program } from '../../compat/lib/program.mjs';
import { RespConnection } from '../../compat/lib/resp.mjs';
import { START_TIMEOUT_MS, eventually } from '../../compat/lib/wait.mjs';

const run = (file, ...args) => promisify(execFile)(file, args.map(String), { maxBuffer: Infinity });

/** Runs a program until it has printed a line that matches. */
async function runUntil(file, args, pattern) {
  const { promise, resolve } = Promise.withResolvers();
  const program = new Program(file, args, (line) => void (pattern.test(line) && resolve(true)));
  await Promise.race([promise, program.started(() => pattern.test(program.printed))]);
  await program.stop();
}

/** Starts a server, and ends it when it has answered DBSIZE. */
async function startOnce(file, args, port, expected) {
  const program = new Program(file, args);
  const keys = async () => {
    const connection = await RespConnection.open(port);
    return connection.command('DBSIZE').finally(() => connection.close());
  };
  const hasAll = async () => {
    assert(program.isRunning, program.printed);
    return (await keys().catch(() => undefined)) === expected;
  };
  // A start takes only milliseconds.
  await eventually(`${file} has ${expected} keys`, hasAll, { timeoutMs: START_TIMEOUT_MS, intervalMs: 1, describe: () => program.printed });
  await program.stop();
}

export function carillonOperator({ adminPort }) {
  const admin = ['--admin-addr', `127.0.0.1:${adminPort}`];
  const command = (...args) => run(carillonBinary(), ...args, ...admin);
  return {
    server: (folder, port) => [carillonBinary(), ['serve', '--data-dir', folder, '--client-addr', `127.0.0.1:${port}`, '--admin-addr', '127.0.0.1:0']],
    backup: (file) => command('backup', file),
    restore: (file) => command('restore', '--force', file),
    status: () => command('status'),
    // Code 1 says that it has findings.
    doctor: () => command('doctor').catch((error) => assert.equal(error.code, 1)),
    trace: (channel) => runUntil(carillonBinary(), ['trace', '--json', channel, ...admin], /"following"/),
  };
}

export function redisOperator({ port }) {
  const command = (...args) => run('redis-cli', '-p', port, ...args);
  return {
    server: (folder, own) => ['redis-server', syncingRedis(folder, own)],
    backup: (file) => command('--rdb', file),
    // Redis takes a backup only at its start. This writes one, and loads it.
    restore: () => command('DEBUG', 'RELOAD'),
    status: () => command('INFO', 'everything'),
    doctor: () => command('CLIENT', 'LIST'),
    trace: () => runUntil('redis-cli', ['-p', port, 'MONITOR'], /^OK/),
  };
}

const folderOf = async (cleanup) => cleanup.use(await mkdtempDisposable(join(tmpdir(), 'carillon-benchmark-'))).path;

/** `step` gets the operator and a backup of the keys. */
const withKeys = (name, step) => ({
  name,
  unit: 'keys',
  sizes: [5_000, 50_000],
  async prepare({ connect, operator, size, inputs, cleanup }) {
    const [client, file] = [await connect(cleanup), join(await folderOf(cleanup), 'backup')];
    cleanup.defer(() => client.flushdb());
    await fill(client, inputs.names(size), inputs);
    await operator.backup(file);
    return async () => {
      await step(operator, file);
      assert.equal(await client.dbsize(), size);
    };
  },
});

/** `step` gets the operator, and one of the channels that have had a message. */
const withChannels = (name, step) => ({
  name,
  unit: 'channels',
  sizes: [500, 5_000],
  async prepare({ connect, operator, size, inputs, cleanup }) {
    const [client, subscriber, channels] = [await connect(cleanup), await connect(cleanup), inputs.names(size).map((own) => `room:${own}`)];
    await subscriber.subscribe(...channels);
    await Promise.all(channels.map((channel) => client.publish(channel, inputs.text(100))));
    return () => step(operator, channels[0]);
  },
});

const start = {
  name: 'the start of one server',
  unit: 'keys',
  sizes: [5_000, 50_000],
  async prepare({ connectTo, operator, size, inputs, cleanup }) {
    const port = await freePort();
    const [file, args] = operator.server(await folderOf(cleanup), port);
    const first = new Program(file, args);
    await first.started(() => isListening(port));
    {
      await using connection = new AsyncDisposableStack();
      await fill(await connectTo(port, connection), inputs.names(size), inputs);
    }
    await first.stop('SIGTERM');
    return () => startOnce(file, args, port, size);
  },
};

export const operations = [
  start,
  withKeys('backup', (operator, file) => operator.backup(file)),
  withKeys('restore', (operator, file) => operator.restore(file)),
  withChannels('status', (operator) => operator.status()),
  // These two look back, and would also read the messages of earlier rounds.
  { ...withChannels('doctor', (operator) => operator.doctor()), needsNewServers: true },
  { ...withChannels('trace', (operator, channel) => operator.trace(channel)), needsNewServers: true },
];
