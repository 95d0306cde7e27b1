// The brokers of the judge, as separate processes. A fault affects a broker to which a server is connected.

import { setTimeout as pause } from 'node:timers/promises';
import { Cluster } from '../../../../cluster-tests/compat/lib/cluster.mjs';
import { LoneRedis } from '../../../../cluster-tests/compat/lib/node.mjs';
import { Service } from '../../../../cluster-tests/compat/lib/service.mjs';
import { knowsAllNodes } from './clients.mjs';

export class Brokers {
  /** The addresses of the brokers for each server. */
  addresses = [];
  #cluster;
  #services = [];

  static async start(servers, { client, broker, faults }) {
    const brokers = new Brokers();
    brokers.#cluster = broker === 'redis' ? await LoneRedis.start() : await Cluster.start({ hasLinks: faults.includes('isolate') });
    const { nodes } = brokers.#cluster;
    for (let index = 0; index < servers; index += 1) {
      if (knowsAllNodes(client)) {
        brokers.addresses.push(nodes.map((node) => `127.0.0.1:${node.clientPort}`).join());
      } else {
        const service = await Service.start(nodes.map((_, offset) => nodes[(index + offset) % nodes.length]));
        brokers.#services.push(service);
        brokers.addresses.push(`127.0.0.1:${service.port}`);
      }
    }
    return brokers;
  }

  /** Returns the name of the node, and a promise that resolves when all nodes serve again. */
  async strike(fault, index, server, awayMs) {
    const { nodes } = this.#cluster;
    const address = await server.ask('node');
    const isUsed = (node) => (address ? address.endsWith(`:${node.clientPort}`) : this.#services[index]?.uses(node));
    const victim = nodes.find(isUsed) ?? nodes[index % nodes.length];
    const [begin, end] = {
      kill: [() => victim.kill(), () => victim.start()],
      drain: [() => victim.terminate(), () => victim.start()],
      pause: [() => victim.pause(), () => victim.resume()],
      isolate: [() => this.#cluster.isolate(victim), () => this.#cluster.restoreLinks()],
    }[fault];
    await begin();
    await pause(awayMs);
    end();
    await this.#cluster.complete();
    return victim.name;
  }

  /** The last output of the nodes. It explains why no node could provide missed messages. */
  logs() {
    return this.#cluster.nodes.map((node) => `${node.name}:\n${node.log ?? ''}`).join('\n');
  }

  async stop() {
    for (const service of this.#services) service.stop();
    await this.#cluster.stop();
  }
}
