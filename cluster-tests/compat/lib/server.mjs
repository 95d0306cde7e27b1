// A Socket.IO server process (app.mjs) for the tests: `await server.ask('emit', {…})`.

import { fork } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { START_TIMEOUT_MS, within } from './wait.mjs';

const APP = fileURLToPath(new URL('./app.mjs', import.meta.url));
/** In an outage of seconds, ioredis's cluster client adds a listener to its old socket with each attempt to connect. */
const NODE_FLAGS = ['--disable-warning=MaxListenersExceededWarning'];
/** Longer than the 5 s after which the adapters give up, so that their own error is reported. */
const REPLY_TIMEOUT_MS = 7_000;

export class SocketIoServer {
  #process;
  #printed = '';
  #questions = new Map();
  #lastId = 0;

  static async start(...args) {
    const server = new SocketIoServer();
    server.#process = fork(APP, args.map(String), { serialization: 'advanced', silent: true, execArgv: NODE_FLAGS });
    for (const stream of [server.#process.stdout, server.#process.stderr]) {
      stream.setEncoding('utf8').on('data', (text) => (server.#printed += text));
    }
    server.#process.on('message', (message) => server.#answer(message));
    server.#process.on('exit', () => server.#failAll());
    const listening = once(server.#process, 'message');
    const died = once(server.#process, 'exit').then(() => {
      throw new Error(`a Socket.IO server exited while it started; it printed:\n${server.#printed}`);
    });
    const [{ listening: port }] = await within(
      'a Socket.IO server that listens (are the connections to the broker ready?)',
      Promise.race([listening, died]),
      START_TIMEOUT_MS,
    ).catch(async (error) => {
      await server.stop();
      throw error;
    });
    died.catch(() => {}); // from now on an exit is reported by assertUnharmed
    server.url = `http://127.0.0.1:${port}`;
    return server;
  }

  get pid() {
    return this.#process.pid;
  }

  get isRunning() {
    return this.#process.exitCode === null && this.#process.signalCode === null;
  }

  get printed() {
    return this.#printed;
  }

  /** Like `ask`, without waiting for the result. A process that has ended ignores it. */
  tell(operation, args) {
    this.#process.send({ operation, args }, () => {});
  }

  ask(operation, args = {}) {
    const id = ++this.#lastId;
    const reply = new Promise((resolve, reject) => {
      this.#questions.set(id, { resolve, reject });
      if (!this.#process.connected) return this.#failAll();
      this.#process.send({ id, operation, args });
    });
    return within(`the server's answer to ${operation} ${JSON.stringify(args)}`, reply, REPLY_TIMEOUT_MS);
  }

  /** The guarantee about application processes: the process still runs, and has printed nothing unexpected. */
  assertUnharmed() {
    const { exitCode, signalCode } = this.#process;
    if (exitCode !== null || signalCode !== null) {
      throw new Error(`a Socket.IO server exited (code ${exitCode}, signal ${signalCode}); it printed:\n${this.#printed}`);
    }
    if (this.#printed !== '') throw new Error(`a Socket.IO server printed:\n${this.#printed}`);
  }

  /** SIGSTOP: the process keeps its connections, and answers nothing. */
  pause() {
    this.#process.kill('SIGSTOP');
  }

  async stop() {
    if (!this.isRunning) return;
    const exited = once(this.#process, 'exit');
    this.#process.kill('SIGKILL');
    await exited;
  }

  #answer({ id, result, error, responses }) {
    const question = this.#questions.get(id);
    if (!question) return;
    this.#questions.delete(id);
    if (error === undefined) question.resolve(result);
    else question.reject(Object.assign(new Error(error), { responses }));
  }

  #failAll() {
    for (const { reject } of this.#questions.values()) {
      reject(new Error(`the Socket.IO server exited; it printed:\n${this.#printed}`));
    }
    this.#questions.clear();
  }
}
