// The broker under test: a separate process on a free loopback port with an empty folder, killed only by its process id.
//
//   BROKER=redis          a redis-server, the reference: everything here must pass against it first
//   CARILLON_BIN=PATH     that carillon binary
//   neither               target/release/carillon of this repository
//
// With COMPAT_SIDECAR=1, `port` and `url` are those of a sidecar in front of it, which keeps running when the broker restarts.

import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { carillonBinary } from './binary.mjs';
import { freePort } from './ports.mjs';
import { RespConnection } from './resp.mjs';
import { Sidecar, throughSidecar } from './sidecar.mjs';
import { eventually } from './wait.mjs';

const START_TIMEOUT_MS = 10_000;

/** 'redis' or 'carillon': the broker that the results belong to. */
export const brokerName = process.env.BROKER === 'redis' ? 'redis' : 'carillon';

/** The version that the binary prints. */
export function brokerVersion() {
  const { stdout } = spawnSync(brokerName === 'redis' ? 'redis-server' : carillonBinary(), ['--version'], { encoding: 'utf8' });
  return /\d+\.\d+\.\d+\S*/.exec(stdout)?.[0] ?? 'unknown';
}

export class Broker {
  #process;
  #control;
  #ownPort;
  #sidecar;
  #folder = mkdtempSync(join(tmpdir(), 'carillon-compat-'));
  #lastWords = '';

  #flags;

  /** With additional flags of this broker. */
  static async start(flags = []) {
    const broker = new Broker();
    broker.#flags = flags;
    broker.#ownPort = await freePort();
    await broker.#launch();
    if (throughSidecar) {
      broker.#sidecar = await Sidecar.start([broker.#ownPort]).catch(async (error) => {
        await broker.stop();
        throw error;
      });
    }
    broker.port = broker.#sidecar?.port ?? broker.#ownPort;
    return broker;
  }

  /** The address for the Socket.IO server with this number: a single broker has one address. */
  portOf() {
    return this.port;
  }

  get url() {
    return `redis://127.0.0.1:${this.port}`;
  }

  /** SIGKILL and a new process on the same port and folder: clients have to reconnect. */
  async restart() {
    await this.#kill();
    await this.#launch();
  }

  async stop() {
    try {
      await this.#kill();
      this.#sidecar?.assertRunning();
    } finally {
      await this.#sidecar?.stop();
    }
    rmSync(this.#folder, { recursive: true, force: true });
  }

  get pid() {
    return this.#process.pid;
  }

  /** One command over the suite's own connection, for instance `command('PUBSUB', 'NUMSUB', channel)`. */
  command(...words) {
    return this.#control.command(...words);
  }

  async #launch() {
    const [binary, ...args] = commandLine(this.#ownPort, this.#folder, this.#flags);
    const child = spawn(binary, args, { stdio: ['ignore', 'pipe', 'pipe'] });
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding('utf8').on('data', (text) => (this.#lastWords = (this.#lastWords + text).slice(-4_000)));
    }
    this.#process = child;
    await eventually(`${binary} answers PING on port ${this.#ownPort}`, () => this.#answersPing(), {
      timeoutMs: START_TIMEOUT_MS,
      describe: () => `; it printed:\n${this.#lastWords}`,
    }).catch((error) => {
      child.kill('SIGKILL'); // a running child process keeps the test run from ending
      throw error;
    });
  }

  async #answersPing() {
    if (this.#process.exitCode !== null) {
      throw new Error(`the broker exited with code ${this.#process.exitCode}; it printed:\n${this.#lastWords}`);
    }
    let connection;
    try {
      connection = await RespConnection.open(this.#ownPort);
      await connection.command('PING');
      this.#control = connection;
      return true;
    } catch {
      connection?.close();
      return false;
    }
  }

  async #kill() {
    this.#control?.close();
    if (this.#process.exitCode !== null || this.#process.signalCode !== null) {
      throw new Error(`the broker died during the test; it printed:\n${this.#lastWords}`);
    }
    const exited = once(this.#process, 'exit');
    this.#process.kill('SIGKILL');
    await exited;
  }
}

function commandLine(port, folder, flags) {
  if (brokerName === 'redis') {
    return ['redis-server', '--port', `${port}`, '--bind', '127.0.0.1', '--save', '', '--appendonly', 'no', '--dir', folder, ...flags];
  }
  return [
    carillonBinary(),
    'serve',
    ...['--client-addr', `127.0.0.1:${port}`],
    ...['--admin-addr', '127.0.0.1:0'],
    ...['--data-dir', join(folder, 'data')],
    ...['--log-level', 'warn'],
    ...flags,
  ];
}
