// One node of a cluster under test: a separate process, killed only by its process id.

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { carillonBinary } from './binary.mjs';
import { eventually } from './wait.mjs';

/** A dead node refuses the connection immediately; a busy one may take a while. */
const ADMIN_TIMEOUT_MS = 2_000;
/** Two nodes that are started at the same time wait for each other's election. */
const READY_TIMEOUT_MS = 20_000;
const LOG_CHARS_MAX = 8_000;

const running = new Set();
process.on('exit', () => {
  for (const child of running) child.kill('SIGKILL');
});

export class Node {
  /** What it has printed, in all its runs. */
  printed = '';
  #args;
  #process;

  constructor({ name, peerPort, clientPort, adminPort, args }) {
    Object.assign(this, { name, peerPort, clientPort, adminPort });
    const own = ['--name', name, '--client-addr', `127.0.0.1:${clientPort}`, '--admin-addr', `127.0.0.1:${adminPort}`];
    this.#args = ['serve', ...own, ...args];
  }

  start() {
    const child = spawn(carillonBinary(), this.#args, { stdio: ['ignore', 'pipe', 'pipe'] });
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding('utf8').on('data', (text) => (this.printed += text));
    }
    running.add(child);
    child.once('exit', () => running.delete(child));
    this.#process = child;
  }

  /** What it printed last. */
  get log() {
    return this.printed.slice(-LOG_CHARS_MAX);
  }

  get pid() {
    return this.#process.pid;
  }

  get isRunning() {
    const { exitCode, signalCode } = this.#process;
    return exitCode === null && signalCode === null;
  }

  /** SIGKILL, like a crash. */
  kill() {
    return this.#end('SIGKILL');
  }

  /** SIGTERM, as in a rolling update; resolves when the node has exited. */
  terminate() {
    return this.#end('SIGTERM');
  }

  /** SIGSTOP: the process is paused, and keeps its connections. */
  pause() {
    this.#process.kill('SIGSTOP');
  }

  resume() {
    this.#process.kill('SIGCONT');
  }

  async #end(signal) {
    if (!this.isRunning) throw new Error(`${this.name} died during the test; it printed:\n${this.log}`);
    const exited = once(this.#process, 'exit');
    this.#process.kill(signal);
    await exited;
  }

  /** Whether it is ready, according to its readiness probe. */
  async isReady() {
    return (await this.#admin('readyz').catch(() => undefined))?.ok === true;
  }

  async ready() {
    await eventually(
      `${this.name} is ready`,
      () => {
        if (!this.isRunning) throw new Error(`${this.name} ended while it started; it printed:\n${this.log}`);
        return this.isReady();
      },
      { timeoutMs: READY_TIMEOUT_MS, describe: () => `; it printed:\n${this.log}` },
    );
  }

  async status() {
    return (await this.#admin('status')).json();
  }

  /** The value of a metric without labels. */
  async metric(name) {
    const page = await (await this.#admin('metrics')).text();
    return Number(new RegExp(`^${name} (\\S+)$`, 'm').exec(page)[1]);
  }

  #admin(page) {
    return fetch(`http://127.0.0.1:${this.adminPort}/${page}`, { signal: AbortSignal.timeout(ADMIN_TIMEOUT_MS) });
  }
}
