// Runs unchanged applications under load against one cluster, each instance behind its own sidecar, and causes one fault after the other.

import { mkdirSync, writeFileSync } from 'node:fs';
import { setTimeout as pause } from 'node:timers/promises';
import { randomFrom } from '../../../client/node/test/lib/random.mjs';
import { Sidecar } from '../lib/sidecar.mjs';
import { eventually } from '../lib/wait.mjs';
import { Application } from './application.mjs';
import { faults } from './faults.mjs';
import { NodeInstance, PhpInstance, PythonInstance } from './instances.mjs';
import { Network } from './network.mjs';
import { Storefront } from './storefront.mjs';

// By default SIGTERM ends a process without its exit handlers, which kill the nodes and the sidecars.
process.once('SIGTERM', () => process.exit(1));

const APPLICATIONS = {
  'ioredis 5, classic': () => new NodeInstance('ioredis5', 'classic'),
  'ioredis 6, sharded': () => new NodeInstance('ioredis6', 'sharded dynamic'),
  'node-redis 6, classic': () => new NodeInstance('redis6', 'classic'),
  'node-redis 5, sharded': () => new NodeInstance('redis5', 'sharded dynamic'),
  'ioredis 6, streams': () => new NodeInstance('ioredis6', 'streams'),
  'python-socketio': () => new PythonInstance(),
  phpredis: () => new PhpInstance(),
};
const STOREFRONT = 'limiter, sessions, lock';

const LOGS = new URL('../results/sidecar-faults.log', import.meta.url);
/** An election and an eviction take about half of it. */
const STALL_MS_MAX = 10_000;
/** After false alarms, sidecars wait for up to 8 s before they return, and a load balancer may hide the home for some rounds. */
const MEETING_MS_MAX = 30_000;
/** Pause between the end of a fault and the next one. */
const CALM_MS = { min: 200, max: 400 };

export class Judge {
  #applications = Object.entries(APPLICATIONS).map(([name, newInstance]) => new Application(name, newInstance));
  /** By the name of their instance. */
  #sidecars = new Map();
  #unmoved = [];
  #storefront;
  #network;
  #random;

  /**
   * Causes `count` faults, in shuffled rounds of all `kinds`. `rate` is in events a second of each instance. With `isDirect` there are no
   * sidecars: the applications connect to the balancer. The logs of nodes and sidecars go to `LOGS`. Returns:
   *
   * - `events`, `questions`: the number of events that had to arrive, and of questions that had to get all answers
   * - `verdicts`: by application, to compare with `UNHARMED`
   * - `unmoved`: the faults and the sidecars that lack a move, and so prove nothing
   */
  static async run({ seed, kinds = Object.keys(faults), count = kinds.length, rate, isDirect = false, log }) {
    const judge = new Judge();
    judge.#random = randomFrom(seed);
    judge.#network = await Network.start();
    try {
      await judge.#start(rate, isDirect);
      const round = [];
      for (let number = 1; number <= count; number += 1) {
        if (round.length === 0) round.push(...kinds);
        const [kind] = round.splice(judge.#random(round.length), 1);
        log(await judge.#strike(number, kind));
      }
      return await judge.#result();
    } finally {
      await judge.#stop();
      mkdirSync(new URL('.', LOGS), { recursive: true });
      if (!isDirect) writeFileSync(LOGS, judge.#logs());
    }
  }

  async #start(rate, isDirect) {
    const { ports, balancer } = this.#network;
    const sidecar = async (name, to) => {
      this.#sidecars.set(name, await Sidecar.start(to));
      return this.#sidecars.get(name).port;
    };
    const twoPorts = async (name) => {
      ports.push(ports.shift());
      return isDirect ? [balancer.port, balancer.port] : [await sidecar(`${name}, list`, ports), await sidecar(`${name}, balancer`, [balancer.port])];
    };
    for (const application of this.#applications) await application.start(await twoPorts(application.name));
    this.#storefront = new Storefront(await twoPorts(STOREFRONT), rate);
    for (const application of this.#applications) application.startTicking(rate);
    await this.#flows('before the faults');
  }

  /** Causes a fault, checks the applications after it, and returns a line for the log. */
  async #strike(number, kind) {
    const { cluster, routes } = this.#network;
    const fault = faults[kind];
    const node = await this.#victim(fault);
    const name = `fault ${number}, ${kind} of ${node.name}${node === (await cluster.leader()) ? ' (leader)' : ''}`;
    const movesBefore = await this.#moves();
    const flows = async () => {
      await this.#flows(`during ${name}`);
      // The connections of the node may carry no events.
      const hasMoved = async () => (await this.#moves()) > movesBefore;
      if (this.#sidecars.size > 0) await eventually(`a client moves during ${name}`, hasMoved, { timeoutMs: STALL_MS_MAX });
    };

    await fault.run({ node, cluster, route: routes.get(node), random: this.#random, flows });
    if (!fault.moves) await cluster.outlastLeases();
    await this.#network.complete();
    await this.#flows(`after ${name}`);

    const moves = (await this.#moves()) - movesBefore;
    if (fault.moves && moves === 0) this.#unmoved.push(name);
    const pauses = this.#applications.map((application) => `${application.takePauseMs()} (${application.name})`);
    return `${name}: ${moves} moves, longest pauses in ms: ${pauses.join(', ')}`;
  }

  /** A fault that must move clients hits the home. Others, and all without sidecars, hit any node with connections. */
  async #victim({ moves }) {
    const { cluster, routes } = this.#network;
    // Sidecars also open short connections, to check their addresses. Only those count that outlast the pause.
    const clients = cluster.nodes.map((node) => routes.get(node).clients);
    await pause(CALM_MS.min + this.#random(CALM_MS.max - CALM_MS.min));
    if (moves && this.#sidecars.size > 0) {
      const areAtHome = async () => (await Promise.all([...this.#sidecars.values()].map((sidecar) => sidecar.isAtHome()))).every(Boolean);
      await eventually('all sidecars are at the home', areAtHome, { timeoutMs: MEETING_MS_MAX });
      return cluster.leader();
    }
    const used = cluster.nodes.filter((_, index) => clients[index].some(({ readable }) => readable));
    const candidates = used.length > 0 ? used : cluster.nodes;
    return candidates[this.#random(candidates.length)];
  }

  /** Waits until events arrive that are emitted from now on. */
  #flows(when) {
    return Promise.all(this.#running.map((application) => arrival(application, application.emitted + 1, when)));
  }

  async #moves() {
    const counts = await Promise.all([...this.#sidecars.values()].map((sidecar) => sidecar.moves()));
    return counts.reduce((sum, count) => sum + count, 0);
  }

  async #result() {
    for (const application of this.#applications) application.stopTicking();
    await Promise.all(this.#running.map((application) => arrival(application, application.emitted, 'at the end')));
    for (const [name, sidecar] of this.#sidecars) if ((await sidecar.moves()) === 0) this.#unmoved.push(name);
    const verdicts = { [STOREFRONT]: await this.#storefront.verdict() };
    for (const application of this.#applications) verdicts[application.name] = await application.verdict();
    const total = (count) => this.#applications.reduce((sum, application) => sum + application[count], 0);
    return { events: 2 * total('emitted'), questions: total('asked'), verdicts, unmoved: this.#unmoved };
  }

  get #running() {
    return this.#applications.filter(({ isRunning }) => isRunning);
  }

  #logs() {
    const nodes = this.#network.cluster.nodes.map((node) => [node.name, node]);
    return [...nodes, ...this.#sidecars].map(([name, { printed }]) => `== ${name}\n${printed}`).join('\n');
  }

  async #stop() {
    this.#storefront?.stop();
    await Promise.all(this.#applications.map((application) => application.stop()));
    await Promise.all([...this.#sidecars.values()].map((sidecar) => sidecar.stop()));
    await this.#network.stop();
  }
}

/** Waits for an event. A stall is an error in the verdict, and the run continues. */
function arrival(application, number, when) {
  const isOver = () => application.hasReceived(number) || !application.isRunning;
  return eventually(`event ${number} has arrived`, isOver, { timeoutMs: STALL_MS_MAX }).catch((error) => application.addError(`${when}: ${error.message}`));
}
