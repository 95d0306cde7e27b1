// The broker under test: a separate process on a free loopback port with an empty folder, killed only by its process id.
//
//   BROKER=redis          a redis-server, the reference: everything here must pass against it first
//   CARILLON_BIN=PATH     that carillon binary
//   neither               target/release/carillon of this repository
//
// With COMPAT_SIDECAR=1, `port` and `url` are those of a sidecar in front of it, which keeps running when the broker restarts.

import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { carillonBinary } from './binary.mjs';
import { LoneRedis, Node } from './node.mjs';
import { freePort } from './ports.mjs';
import { RespConnection } from './resp.mjs';
import { Sidecar, throughSidecar } from './sidecar.mjs';
import { eventually } from './wait.mjs';

/** 'redis' or 'carillon': the broker that the results belong to. */
export const brokerName = process.env.BROKER === 'redis' ? 'redis' : 'carillon';

/** The version that the binary prints. */
export function brokerVersion() {
  const { stdout } = spawnSync(brokerName === 'redis' ? 'redis-server' : carillonBinary(), ['--version'], { encoding: 'utf8' });
  return /\d+\.\d+\.\d+\S*/.exec(stdout)?.[0] ?? 'unknown';
}

export class Broker {
  #node;
  #control;
  #sidecar;
  #folder = mkdtempSync(join(tmpdir(), 'carillon-compat-'));

  /** With additional flags of this broker. */
  static async start(flags = [], name = brokerName) {
    const broker = new Broker();
    const [clientPort, folder] = [await freePort(), broker.#folder];
    broker.#node =
      name === 'redis'
        ? new LoneRedis({ name: 'redis', clientPort, args: ['--dir', folder, ...flags] })
        : new Node({ name: 'carillon', clientPort, adminPort: await freePort(), args: ['--data-dir', join(folder, 'data'), '--log-level', 'warn', ...flags] });
    await broker.launch();
    if (throughSidecar) {
      broker.#sidecar = await Sidecar.start([clientPort]).catch(async (error) => {
        await broker.stop();
        throw error;
      });
    }
    broker.port = broker.#sidecar?.port ?? clientPort;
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
    const gaps = this.#sidecar && (await this.#sidecar.gaps()) + (await this.#subscribers());
    await this.kill();
    await this.launch();
    if (!this.#sidecar) return;
    // Behind a sidecar, subscribers first work again, and are closed two seconds later.
    await eventually(`the sidecar has reported ${gaps} gaps`, async () => (await this.#sidecar.gaps()) >= gaps, { timeoutMs: 12_000 });
  }

  async #subscribers() {
    return String(await this.command('CLIENT', 'LIST', 'TYPE', 'pubsub')).split('\n').filter(Boolean).length;
  }

  async stop() {
    try {
      if (this.#control) await this.kill();
      this.#sidecar?.assertRunning();
    } finally {
      await this.#sidecar?.stop();
    }
    rmSync(this.#folder, { recursive: true, force: true });
  }

  get adminPort() {
    return this.#node.adminPort;
  }

  get pid() {
    return this.#node.pid;
  }

  /** One command over the suite's own connection, for instance `command('PUBSUB', 'NUMSUB', channel)`. */
  command(...words) {
    return this.#control.command(...words);
  }

  /** Starts the process, again on the same port and folder after a `kill`. */
  async launch() {
    this.#node.start();
    this.#control = await this.#node.ready(() => this.#pinged());
  }

  /** SIGKILL, like a crash. */
  kill() {
    this.#control.close();
    this.#control = undefined;
    return this.#node.kill();
  }

  /** A connection that has answered PING. */
  async #pinged() {
    let connection;
    try {
      connection = await RespConnection.open(this.#node.clientPort);
      await connection.command('PING');
      return connection;
    } catch {
      connection?.close();
      return undefined;
    }
  }
}
