// Two instances of an application that send each other numbered events, and the count of all that went wrong for them.

import assert from 'node:assert/strict';
import { readdirSync, readlinkSync } from 'node:fs';
import { Tally } from '../lib/tally.mjs';
import { START_TIMEOUT_MS, eventually } from '../lib/wait.mjs';

/** A client that waits for each reply catches up slowly on a busy machine. A longer backlog would look like a stall. */
const BACKLOG_MAX = 10;
/** Each question, with the check of its answers. `browsers` has the sorted names of the browsers, one for each instance. */
const QUESTIONS = {
  fetchSockets: (sockets, browsers) => assert.deepEqual(sockets.map(({ data }) => data.name).sort(), browsers),
  serverSideEmitWithAck: (answers, browsers) => assert.equal(answers.length, browsers.length - 1),
  emitWithAck: (names, browsers) => assert.deepEqual(names.sort(), browsers),
};
const QUESTION_INTERVAL_MS = 100;

/** The verdict of an application that has noticed nothing. */
export const UNHARMED = { lost: 0, doubled: 0, reordered: 0, errors: [], reconnects: 0, ended: 0 };

export class Application {
  /** The last number that each instance has emitted. */
  emitted = 0;
  asked = 0;
  #instances;
  #inboxes = [new Inbox(), new Inbox()];
  #errors = [];
  #firstSockets;
  #ticking;
  #asking;
  #questions = new Set();

  constructor(name, newInstance) {
    this.name = name;
    this.#instances = [newInstance(), newInstance()];
  }

  /** Starts an instance for each of the two ports, and waits until they hear each other. */
  async start(ports) {
    // An instance's own events do not count: Socket.IO delivers them without the broker.
    const hear = (index) => (sender, number) => sender === `from${index}` || this.#inboxes[index].add(number);
    const starts = await Promise.allSettled(this.#instances.map((instance, index) => instance.start(ports[index], hear(index))));
    for (const { status, reason } of starts) if (status === 'rejected') throw reason;
    const hearEachOther = () => {
      if (!this.#isBusy) this.#emit(0);
      return this.hasReceived(0);
    };
    await eventually(`the instances of ${this.name} hear each other`, hearEachOther, {
      timeoutMs: START_TIMEOUT_MS,
      describe: () => this.#printed().join('\n'),
    });
    this.#firstSockets = new Map(this.#processes.map(({ pid }) => [pid, socketsOf(pid)]));
  }

  /** `rate` is the maximum number of events a second of each instance. Unless it `asks`, the application only sends events. */
  startTicking(rate, { asks = true } = {}) {
    this.#ticking = setInterval(() => this.#isBusy || this.#emit(++this.emitted), 1_000 / rate);
    if (asks && this.#instances[0].answers) this.#asking = setInterval(() => this.#ask(), QUESTION_INTERVAL_MS);
  }

  stopTicking() {
    clearInterval(this.#ticking);
    clearInterval(this.#asking);
  }

  get isRunning() {
    return this.#processes.every(({ isRunning }) => isRunning);
  }

  /** Whether both instances have received this number or a later one. */
  hasReceived(number) {
    return this.#inboxes.every(({ highest, seen }) => seen.size > 0 && highest >= number);
  }

  /** The longest time between two events since the last call. */
  takePauseMs() {
    return Math.round(Math.max(...this.#inboxes.map((inbox) => inbox.takePauseMs())));
  }

  addError(text) {
    this.#errors.push(text);
  }

  /** Asks each instance once. */
  async checkFetchSockets(when) {
    for (const instance of this.#instances) await this.#check(instance, 'fetchSockets', when);
  }

  /** Asks the next question, without waiting for earlier ones. */
  #ask() {
    const [instance, question] = [this.#instances, Object.keys(QUESTIONS)].map((all) => all[this.asked % all.length]);
    const ended = this.#check(instance, question, new Date().toISOString()).finally(() => this.#questions.delete(ended));
    this.#questions.add(ended);
    this.asked += 1;
  }

  /** A failure or a wrong answer is an error in the verdict. */
  async #check(instance, question, when) {
    try {
      QUESTIONS[question](await instance.answers(question), this.#instances.map(({ browser }) => browser).sort());
    } catch (error) {
      this.addError(`${when}: ${question} should find both instances: ${error.message}`);
    }
  }

  async verdict() {
    await Promise.all(this.#questions);
    const sum = (count) => this.#inboxes.reduce((total, inbox) => total + count(inbox), 0);
    const reported = await Promise.all(this.#instances.map(async (instance) => instance.errors?.() ?? []));
    return {
      lost: sum((inbox) => inbox.missing(1, this.emitted).length),
      doubled: sum(({ doubled }) => doubled.length),
      reordered: sum(({ reordered }) => reordered.length),
      errors: [...this.#errors, ...reported.flat(), ...this.#printed()],
      reconnects: this.#processes.filter(({ isRunning }) => isRunning).flatMap(({ pid }) => this.#closedSockets(pid)).length,
      ended: this.#processes.filter(({ isRunning }) => !isRunning).length,
    };
  }

  async stop() {
    this.stopTicking();
    await Promise.all(this.#processes.map((child) => child.stop()));
  }

  get #processes() {
    return this.#instances.flatMap(({ processes }) => processes);
  }

  get #isBusy() {
    return this.#instances.some(({ backlog = 0 }) => backlog >= BACKLOG_MAX);
  }

  #emit(number) {
    for (const [index, instance] of this.#instances.entries()) instance.emit(`from${index}`, number);
  }

  #printed() {
    return this.#processes.map(({ printed }) => printed).filter(Boolean);
  }

  /** Asks the kernel, because redis-py and phpredis can reconnect silently. A connection counts once, however often it was replaced. */
  #closedSockets(pid) {
    const open = socketsOf(pid);
    return this.#firstSockets.get(pid).filter((socket) => !open.includes(socket));
  }
}

/** The open sockets of a process, as `socket:[INODE]`. */
function socketsOf(pid) {
  const targetOf = (descriptor) => {
    try {
      return readlinkSync(`/proc/${pid}/fd/${descriptor}`);
    } catch (error) {
      if (error.code === 'ENOENT') return 'closed';
      throw error;
    }
  };
  return readdirSync(`/proc/${pid}/fd`).map(targetOf).filter((target) => target.startsWith('socket:'));
}

/** The numbers that one instance has received from the other. The number 0 is a greeting, which is repeated. */
class Inbox extends Tally {
  #lastAt;
  #pauseMs = 0;

  add(number) {
    if (number === 0) this.seen.delete(0);
    super.add(number);
    if (number === 0) return;
    const now = performance.now();
    this.#pauseMs = Math.max(this.#pauseMs, now - (this.#lastAt ?? now));
    this.#lastAt = now;
  }

  takePauseMs() {
    const pauseMs = this.#pauseMs;
    this.#pauseMs = 0;
    return pauseMs;
  }
}
