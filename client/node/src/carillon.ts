// The two connections of an application.

import { EventEmitter } from 'node:events';
import type { Address } from './address.js';
import type { Client, Stats } from './client.js';
import type { CarillonError } from './error.js';
import { IoredisClient } from './ioredis.js';
import { NodeRedisClient } from './node-redis.js';
import type { Settings } from './options.js';
import type { Gap } from './subscriptions.js';
import type { Unrecovered } from './unrecovered.js';

/** The library whose methods the clients have. */
export type Api = 'ioredis' | 'node-redis';

interface Events {
  /** An error. The client continues. Without a listener, the error is printed. */
  error: [error: CarillonError];
  /** Messages may be missing. Without a listener, it is an uncaught exception, unless only `carillon/adapter` has needed them. */
  gap: [gap: Gap];
  /** The client has reconnected, and no message is missing. */
  resumed: [];
  /** A user of `carillon/adapter` has returned, and does not get their session. */
  unrecovered: [failure: Unrecovered];
}

/** Two connections to the servers: one for publishing, one for subscriptions. */
export class Carillon<C extends Client = IoredisClient> extends EventEmitter<Events> {
  readonly pub: C;
  readonly sub: C;
  readonly #close: (client: C) => Promise<unknown>;

  /** Use `connect` or `Broker.client`. */
  constructor(open: () => C, close: (client: C) => Promise<unknown>) {
    super();
    this.#close = close;
    [this.pub, this.sub] = [open(), open()];
    for (const client of [this.pub, this.sub]) {
      client.on('error', (error: CarillonError) => {
        if (this.listenerCount('error') > 0) this.emit('error', error);
        else console.error(`[carillon] ${error.message}`);
      });
      client.passGap = (gap) => this.emit('gap', gap);
      client.on('resumed', () => this.emit('resumed'));
      client.on('unrecovered', (failure: Unrecovered) => this.emit('unrecovered', failure));
    }
  }

  /** The sums of both connections. */
  get stats(): Stats {
    const [pub, sub] = [this.pub.stats, this.sub.stats];
    return Object.fromEntries(Object.entries(pub).map(([name, count]) => [name, count + sub[name as keyof Stats]])) as unknown as Stats;
  }

  /** Waits for all replies, then closes both connections. Without a server, it gives up after four seconds. */
  async close(): Promise<void> {
    await Promise.all([this.pub, this.sub].map(this.#close));
  }
}

export function open(addresses: readonly Address[], settings: Settings, api: Api): Carillon<IoredisClient> | Carillon<NodeRedisClient> {
  return api === 'node-redis'
    ? new Carillon(
        () => new NodeRedisClient(addresses, settings),
        (client) => client.close(),
      )
    : new Carillon(
        () => new IoredisClient(addresses, settings),
        (client) => client.quit(),
      );
}
