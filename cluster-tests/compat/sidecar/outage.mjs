// Applications under load while their broker is away: three nodes, or one Redis for comparison.

import { setTimeout as pause } from 'node:timers/promises';
import { LoneRedis } from '../lib/node.mjs';
import { Proxy } from '../lib/proxy.mjs';
import { Sidecar } from '../lib/sidecar.mjs';
import { eventually } from '../lib/wait.mjs';
import { Application } from './application.mjs';
import { NodeInstance } from './instances.mjs';
import { Network } from './network.mjs';

/** Events a second of each instance. */
const RATE = 50;
/** Far above the usual time, for a busy machine. */
const FLOW_MS_MAX = 20_000;

/** Each begins an outage, and returns the function that ends it. */
export const outages = {
  'all packets are dropped'({ cluster, routes }) {
    cluster?.isolateAll();
    for (const route of routes) route.stall();
    return () => {
      cluster?.restoreLinks();
      for (const route of routes) route.heal();
    };
  },
  'all nodes are paused'({ nodes }) {
    for (const node of nodes) node.pause();
    return () => nodes.forEach((node) => node.resume());
  },
};

export class Stage {
  /** `undefined` for a Redis. */
  cluster;
  nodes;
  routes;
  #applications = [];
  #stops = [];

  /** The official adapters use sidecars, and ours has its own client. */
  static async ofCarillon() {
    const [stage, network] = [new Stage(), await Network.start()];
    Object.assign(stage, { cluster: network.cluster, nodes: network.cluster.nodes, routes: [...network.routes.values()] });
    stage.#stops.push(() => network.stop());
    const sidecar = async () => {
      const started = await Sidecar.start(network.ports);
      stage.#stops.push(() => started.stop());
      return started.port;
    };
    return stage.#start(sidecar, network.balancer.port);
  }

  static async ofRedis() {
    const [stage, redis] = [new Stage(), await LoneRedis.start()];
    const route = await new Proxy().listen(() => redis.clientPort, { allowHalfOpen: true });
    Object.assign(stage, { nodes: [redis], routes: [route] });
    stage.#stops.push(() => redis.stop(), () => route.stop());
    return stage.#start(() => route.port);
  }

  async #start(portOf, ownPort) {
    const add = async (name, client, mode, ports) => {
      this.#applications.push(new Application(name, () => new NodeInstance(client, mode)));
      await this.#applications.at(-1).start(ports);
    };
    try {
      await add('classic', 'ioredis5', 'classic', [await portOf(), await portOf()]);
      await add('streams', 'ioredis5', 'streams', [await portOf(), await portOf()]);
      // With recovery, a gap disconnects all users.
      process.env.RECOVERY = '1';
      if (ownPort) await add('carillon', 'carillon', 'carillon', [ownPort, ownPort]);
    } catch (error) {
      await this.stop();
      throw error;
    } finally {
      delete process.env.RECOVERY;
    }
    // In a long outage, questions time out at any broker.
    for (const application of this.#applications) application.startTicking(RATE, { asks: false });
    await this.#flows();
    return this;
  }

  /** Returns the milliseconds from the end of the outage until every application has got a new event. */
  async strike(kind, ms) {
    const end = outages[kind](this);
    await pause(ms);
    end();
    const ended = performance.now();
    await this.#flows();
    return Math.round(performance.now() - ended);
  }

  /** By application, to compare with `UNHARMED`. */
  async verdicts() {
    for (const application of this.#applications) application.stopTicking();
    await this.#flows(0);
    return Object.fromEntries(await Promise.all(this.#applications.map(async (application) => [application.name, await application.verdict()])));
  }

  async stop() {
    await Promise.all(this.#applications.map((application) => application.stop()));
    for (const stop of this.#stops.reverse()) await stop();
  }

  #flows(later = 1) {
    const arrival = (application, number) => eventually(`${application.name} has got event ${number}`, () => application.hasReceived(number), { timeoutMs: FLOW_MS_MAX });
    return Promise.all(this.#applications.map((application) => arrival(application, application.emitted + later)));
  }
}
