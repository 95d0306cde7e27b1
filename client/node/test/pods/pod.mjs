// Controls a process with Socket.IO servers (server.mjs).

import { fork } from 'node:child_process';
import { once } from 'node:events';
import { within } from '../../../../cluster-tests/compat/lib/wait.mjs';
import { WAIT_MS_MAX } from './until.mjs';

export class Pod {
  #process;
  #exited;
  #answers = [];

  static async start(settings) {
    const pod = new Pod();
    pod.#process = fork(new URL('./server.mjs', import.meta.url), [JSON.stringify(settings)], { execArgv: [] });
    pod.#exited = once(pod.#process, 'exit');
    pod.#process.on('message', ({ id, result }) => pod.#answers[id]?.(result));
    [{ urls: pod.urls }] = await within('a Socket.IO server listens', once(pod.#process, 'message'), WAIT_MS_MAX).catch(async (error) => {
      await pod.stop();
      throw error;
    });
    return Object.assign(pod, { url: pod.urls[0], pid: pod.#process.pid });
  }

  /** Undefined if the process ends first. */
  ask(operation, args) {
    this.#process.send({ id: this.#answers.length, operation, args }, () => {});
    return Promise.race([new Promise((resolve) => this.#answers.push(resolve)), this.#exited.then(() => undefined)]);
  }

  /** Resolves with the exit code. */
  async stop(signal = 'SIGKILL') {
    this.#process.kill(signal);
    return (await this.#exited)[0];
  }
}
