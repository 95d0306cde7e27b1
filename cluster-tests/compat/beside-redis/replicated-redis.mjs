// A primary, a replica and a Sentinel. Plain clients get an address that follows the primary, as a provider's does, and refuses them without one.

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { Broker } from '../lib/broker.mjs';
import { freePort } from '../lib/ports.mjs';
import { Program } from '../lib/program.mjs';
import { Proxy } from '../lib/proxy.mjs';
import { RespConnection } from '../lib/resp.mjs';
import { START_TIMEOUT_MS, eventually } from '../lib/wait.mjs';

const RESTART_MS = 5_000;
const PATIENCE = { timeoutMs: 2 * START_TIMEOUT_MS };

export class ReplicatedRedis {
  #folder = mkdtempSync(join(tmpdir(), 'carillon-sentinel-'));
  #servers = [];
  #sentinel;
  #control;
  #proxy;
  #port;

  async start() {
    const primary = await Broker.start(['--appendonly', 'yes', '--repl-diskless-sync-delay', '0'], 'redis');
    this.#servers = [primary, await Broker.start(['--replicaof', '127.0.0.1', primary.port], 'redis')];
    const [port, file] = [await freePort(), join(this.#folder, 'sentinel.conf')];
    writeFileSync(file, `bind 127.0.0.1\nport ${port}\nsentinel monitor shop 127.0.0.1 ${primary.port} 1\n`);
    this.#sentinel = new Program('redis-server', [file, '--sentinel']);
    this.#control = await this.#sentinel.started(() => RespConnection.open(port).catch(() => undefined));
    this.#port = await freePort();
    await this.#leadTo(primary);
    this.url = `redis://127.0.0.1:${this.#port}`;
    this.sentinelUrl = `redis+sentinel://127.0.0.1:${port}/shop`;
  }

  /** Too short for a failover. */
  async restart() {
    await this.#killPrimary();
    await pause(RESTART_MS);
    await this.#servers[0].launch();
    await this.#leadTo(this.#servers[0]);
  }

  async failOver() {
    const ask = (...words) => this.#control.command('SENTINEL', ...words);
    const replica = this.#servers[1];
    await eventually('the replica is in step', async () => (await ask('REPLICAS', 'shop')).flat().includes('ok'), PATIENCE);
    await ask('SET', 'shop', 'down-after-milliseconds', '2000');
    await this.#killPrimary();
    await eventually('it is the primary', async () => Number((await ask('GET-MASTER-ADDR-BY-NAME', 'shop'))[1]) === replica.port, PATIENCE);
    await this.#leadTo(replica);
  }

  async stop() {
    this.#proxy?.stop();
    this.#control?.close();
    await Promise.all([this.#sentinel, ...this.#servers].map((server) => server?.stop()));
    rmSync(this.#folder, { recursive: true });
  }

  #killPrimary() {
    this.#proxy.stop();
    return this.#servers[0].kill();
  }

  async #leadTo({ port }) {
    this.#proxy = await new Proxy().listen(() => port, { port: this.#port });
  }
}
