// A child process that reads and prints lines, killed only by its process id.

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { START_TIMEOUT_MS, eventually } from './wait.mjs';

const running = new Set();
process.on('exit', () => {
  for (const child of running) child.kill('SIGKILL');
});

export class Program {
  /** The program's standard error, and the lines of its standard output that `onLine` has not accepted. */
  printed = '';
  #process;

  /** `onLine` returns true for a line that it expects. */
  constructor(file, args, onLine = () => false) {
    const child = spawn(file, args.map(String));
    child.on('error', (error) => (this.printed += `${error.message}\n`));
    child.stdin.on('error', () => {}); // `isRunning` reports a process that has ended.
    child.stderr.setEncoding('utf8').on('data', (text) => (this.printed += text));
    createInterface({ input: child.stdout }).on('line', (line) => {
      if (!onLine(line)) this.printed += `${line}\n`;
    });
    running.add(child);
    child.once('close', () => running.delete(child));
    this.#process = child;
  }

  get pid() {
    return this.#process.pid;
  }

  get isRunning() {
    return running.has(this.#process);
  }

  /** Waits until `probe` returns something, and returns that. Otherwise it ends the process. */
  async started(probe) {
    const name = this.#process.spawnargs.join(' ');
    const hasStarted = () => {
      if (!this.isRunning) throw new Error(`'${name}' ended while it started; it printed:\n${this.printed}`);
      return probe();
    };
    const options = { timeoutMs: START_TIMEOUT_MS, describe: () => `; it printed:\n${this.printed}` };
    return eventually(`'${name}' is ready`, hasStarted, options).catch(async (error) => {
      await this.stop();
      throw error;
    });
  }

  tell(line) {
    this.#process.stdin.write(`${line}\n`);
  }

  signal(signal) {
    this.#process.kill(signal);
  }

  async stop(signal = 'SIGKILL') {
    if (!this.isRunning) return;
    const closed = once(this.#process, 'close');
    this.signal(signal);
    await closed;
  }
}
