// Numbered broadcasts from every server of a stage during an outage of the broker, and a check of what arrived.

import assert from 'node:assert/strict';
import { unique } from './stage.mjs';
import { Tally } from './tally.mjs';
import { eventually } from './wait.mjs';

/** A library that does not send again may lose the messages in flight when its connection breaks: consecutive ones, within this time. */
const IN_FLIGHT_MS_MAX = 1_000;
/** Publishers that have to reconnect wait up to 5 s before their last attempt. */
const LAST_TIMEOUT_MS = 15_000;

export class Traffic {
  #stage;
  #listeners;
  #everyMs;
  /** The event of each server that emits. */
  #events = new Map();
  #last = new Map();

  /** Starts broadcasts from these servers; resolves when these clients have received events of all of them. */
  static async start(stage, servers, { listeners = stage.listeners, everyMs = 100 } = {}) {
    const traffic = new Traffic();
    traffic.#stage = stage;
    traffic.#listeners = listeners;
    traffic.#everyMs = everyMs;
    for (const server of servers) {
      const event = unique('tick');
      traffic.#events.set(server, event);
      await server.ask('startTicking', { event, everyMs });
    }
    for (const listener of listeners) for (const event of traffic.#events.values()) await listener.got(event);
    return traffic;
  }

  /** Stops the broadcasts and waits until these clients have received the last ones. */
  async stop() {
    for (const [server, event] of this.#events) {
      const last = await server.ask('stopTicking');
      this.#last.set(server, last);
      for (const listener of this.#listeners) {
        await eventually(`${listener.name} received the last '${event}'`, () => listener.numbers(event).includes(last), {
          timeoutMs: LAST_TIMEOUT_MS,
        });
      }
    }
  }

  /** After the end: how many broadcasts a server has sent, which of them a client misses, and how many it got more than once. */
  result(sender, listener) {
    const [tally, sent] = [new Tally(listener.numbers(this.#events.get(sender))), this.#last.get(sender)];
    return { sent, missing: tally.missing(1, sent), doubled: tally.doubled.length };
  }

  /** Between servers that stayed connected to the broker: everything arrived once and in order. */
  assertComplete(servers) {
    for (const [sender, event] of this.#events) {
      if (!servers.includes(sender)) continue;
      for (const listener of this.#listenersOf(servers)) {
        assert.deepEqual(listener.numbers(event), this.#sent(sender), `what ${listener.name} received`);
      }
    }
  }

  /**
   * From a server whose connection broke to those that stayed connected: ioredis sends unanswered commands again, so that
   * everything arrives at least once. node-redis does not.
   */
  assertArrived(sender, servers, { sendsAgain }) {
    if (!this.#events.has(sender)) return;
    for (const listener of this.#listenersOf(servers)) {
      const { sent, missing: lost } = this.result(sender, listener);
      const mayBeLost = sendsAgain ? 0 : IN_FLIGHT_MS_MAX / this.#everyMs;
      const isOneRow = lost.length === 0 || lost.at(-1) - lost[0] === lost.length - 1;
      assert.ok(lost.length <= mayBeLost && isOneRow, `of ${sent} messages ${lost} never reached ${listener.name}`);
    }
  }

  #sent(sender) {
    return Array.from({ length: this.#last.get(sender) }, (_, index) => index + 1);
  }

  #listenersOf(servers) {
    return this.#stage.listeners.filter(({ server }) => servers.includes(server));
  }
}
