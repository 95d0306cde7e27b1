// A server under test, which can be killed and started again: a node of Carillon, or redis-server.

import { carillonBinary } from './binary.mjs';
import { freePort } from './ports.mjs';
import { Program } from './program.mjs';
import { RespConnection } from './resp.mjs';

/** A dead node refuses the connection immediately; a busy one may take a while. */
const ADMIN_TIMEOUT_MS = 2_000;
const LOG_CHARS_MAX = 8_000;

export class Node {
  /** The program of each run. */
  #runs = [];
  #args;
  #binary;

  constructor({ name, peerPort, clientPort, adminPort = 0, args = [], binary }) {
    Object.assign(this, { name, peerPort, clientPort, adminPort });
    this.#args = args;
    this.#binary = binary;
  }

  /** The command without the additional arguments. */
  get command() {
    const addresses = ['--client-addr', `127.0.0.1:${this.clientPort}`, '--admin-addr', `127.0.0.1:${this.adminPort}`];
    return [this.#binary ?? carillonBinary(), 'serve', '--name', this.name, ...addresses];
  }

  start() {
    const [file, ...args] = this.command;
    this.#runs.push(new Program(file, [...args, ...this.#args]));
  }

  /** What it has printed, in all its runs. */
  get printed() {
    return this.#runs.map(({ printed }) => printed).join('');
  }

  /** What it printed last. */
  get log() {
    return this.printed.slice(-LOG_CHARS_MAX);
  }

  get pid() {
    return this.#program.pid;
  }

  get isRunning() {
    return this.#program.isRunning;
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
    this.#program.signal('SIGSTOP');
  }

  resume() {
    this.#program.signal('SIGCONT');
  }

  /** Whether it is ready, according to its readiness probe. */
  async isReady() {
    return (await this.#admin('readyz').catch(() => undefined))?.ok === true;
  }

  /** Waits until `probe` returns something, and returns that. */
  ready(probe = () => this.isReady()) {
    return this.#program.started(probe);
  }

  async status() {
    return (await this.#admin('status')).json();
  }

  /** The value of a metric without labels. */
  async metric(name) {
    const page = await (await this.#admin('metrics')).text();
    return Number(new RegExp(`^${name} (\\S+)$`, 'm').exec(page)[1]);
  }

  get #program() {
    return this.#runs.at(-1);
  }

  async #end(signal) {
    if (!this.isRunning) throw new Error(`${this.name} died during the test; it printed:\n${this.log}`);
    await this.#program.stop(signal);
  }

  #admin(page) {
    return fetch(`http://127.0.0.1:${this.adminPort}/${page}`, { signal: AbortSignal.timeout(ADMIN_TIMEOUT_MS) });
  }
}

/** A single redis-server, as most applications use it. It can stand for a cluster. */
export class LoneRedis extends Node {
  nodes = [this];

  static async start() {
    const redis = new LoneRedis({ name: 'redis', clientPort: await freePort() });
    redis.start();
    await redis.complete();
    return redis;
  }

  get command() {
    return ['redis-server', '--port', this.clientPort, '--bind', '127.0.0.1', '--save', '', '--appendonly', 'no'];
  }

  async isReady() {
    const connection = await RespConnection.open(this.clientPort).catch(() => undefined);
    connection?.close();
    return connection !== undefined;
  }

  complete() {
    return this.ready();
  }

  stop() {
    return this.kill();
  }
}
