// A single redis-server instead of a cluster, as most applications use it.

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { freePort } from '../../../../cluster-tests/compat/lib/ports.mjs';
import { RespConnection } from '../../../../cluster-tests/compat/lib/resp.mjs';
import { eventually } from '../../../../cluster-tests/compat/lib/wait.mjs';

export class LoneRedis {
  name = 'redis';
  nodes = [this];
  #process;

  static async start() {
    const redis = new LoneRedis();
    redis.clientPort = await freePort();
    redis.start();
    await redis.complete();
    return redis;
  }

  start() {
    this.#process = spawn('redis-server', ['--port', this.clientPort, '--bind', '127.0.0.1', '--save', '', '--appendonly', 'no'], { stdio: 'ignore' });
  }

  async kill() {
    this.#process.kill('SIGKILL');
    await once(this.#process, 'exit');
  }

  stop() {
    return this.kill();
  }

  async isReady() {
    const connection = await RespConnection.open(this.clientPort).catch(() => undefined);
    connection?.close();
    return connection !== undefined;
  }

  complete() {
    return eventually('redis-server accepts connections', () => this.isReady(), { timeoutMs: 10_000 });
  }
}
