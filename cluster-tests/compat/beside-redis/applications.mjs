// Applications that must keep their Redis, and their users. A user requests /NUMBER, and may then expect that number as an event.

import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { WebSocket } from 'ws';
import { Listener } from '../lib/listener.mjs';
import { freePort } from '../lib/ports.mjs';
import { Program } from '../lib/program.mjs';

const REQUEST_INTERVAL_MS = 100;

const at = (path) => fileURLToPath(new URL(path, import.meta.url));
const express = (kind) => (url, port) => [[process.execPath, at('express-app.mjs'), url, port, kind]];

export const CELERY = {
  name: 'Celery with Flask-SocketIO',
  commands: (url, port) => [port, 'worker'].map((role) => [at('../.venv/bin/python'), at('celery_app.py'), url, role]),
  listen: async (port, hear) => (await Listener.connect('user', `http://127.0.0.1:${port}`)).socket.on('done', hear),
};

export const ACTION_CABLE = {
  name: 'Action Cable',
  commands: (url, port) => [['ruby', at('action_cable.rb'), url, port]],
  async listen(port, hear) {
    const socket = new WebSocket(`ws://127.0.0.1:${port}/cable`);
    socket.on('message', (text) => JSON.parse(text).type ?? hear(JSON.parse(text).message));
    await once(socket, 'message');
    // The verdict has the end of its server.
    socket.on('error', () => {}).send(JSON.stringify({ command: 'subscribe', identifier: '{"channel":"NumbersChannel"}' }));
  },
};

/** The application's worker prints the numbers. */
export const BULLMQ = { name: 'BullMQ', commands: express('queue'), listen() {} };
export const LIMITER = { name: 'Express limiter', commands: express('limiter') };
export const CACHE = { name: 'cache that fails fast', commands: express('cache'), flags: ['--keys-wait-ms', '0'], timeoutMs: 2_500 };

export class Application {
  programs = [];
  /** The longest time from a request to its event. */
  eventMs = 0;
  #port;
  #timer;
  #requests = [];
  #failed = 0;
  /** The start of each request whose event is missing. */
  #awaited = new Map();

  constructor(kind) {
    this.kind = kind;
  }

  /** Returns when a first request has had its whole effect. */
  async start(url) {
    let hasHeard = !this.kind.listen;
    const hear = (number) => {
      if (this.#awaited.has(number)) this.eventMs = Math.max(this.eventMs, Math.round(performance.now() - this.#awaited.get(number)));
      this.#awaited.delete(number);
      return (hasHeard = true);
    };
    this.#port = await freePort();
    const run = ([file, ...args]) => new Program(file, args, (line) => /^\d+$/.test(line) && hear(Number(line)));
    this.programs = this.kind.commands(url, this.#port).map(run);
    await this.programs[0].started(() => this.#get(0));
    await this.kind.listen?.(this.#port, hear);
    await this.programs.at(-1).started(async () => (await this.#get(0)) && hasHeard);
  }

  startRequests() {
    this.#timer = setInterval(() => this.#requests.push(this.#request(this.#requests.length + 1)), REQUEST_INTERVAL_MS);
  }

  async stopRequests() {
    clearInterval(this.#timer);
    await Promise.all(this.#requests);
  }

  /** Whether all events have arrived, or never will. */
  get isSettled() {
    return this.#awaited.size === 0 || this.verdict.ended > 0;
  }

  get verdict() {
    const ended = this.programs.filter(({ isRunning }) => !isRunning).length;
    return { requests: this.#requests.length, failed: this.#failed, lost: this.#awaited.size, ended };
  }

  async stop() {
    clearInterval(this.#timer);
    await Promise.all(this.programs.map((program) => program.stop()));
  }

  async #request(number) {
    if (this.kind.listen) this.#awaited.set(number, performance.now());
    if (await this.#get(number)) return;
    this.#failed += 1;
    this.#awaited.delete(number);
  }

  #get(number) {
    const signal = AbortSignal.timeout(this.kind.timeoutMs ?? 30_000);
    return fetch(`http://127.0.0.1:${this.#port}/${number}`, { signal }).then(({ ok }) => ok, () => false);
  }
}
