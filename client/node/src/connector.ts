import { isIPv6 } from 'node:net';
import type { ConnectionOptions } from 'node:tls';
import type { AbstractConnector } from 'ioredis';
import { parseAddresses } from './address.js';
import { CarillonError } from './error.js';
import { type Options, settingsOf } from './options.js';
import { type Gap, describeGap } from './subscriptions.js';
import { Tunnel } from './tunnel.js';

export type { Options } from './options.js';

/** The options of ioredis for its connection. */
interface Target {
  host?: string;
  port?: number;
  path?: string | null;
  username?: string | null;
  password?: string | null;
  db?: number;
  disconnectTimeout: number;
  tls?: ConnectionOptions;
  connectionName?: string | null;
}

type ConnectorClass = new (options: unknown) => AbstractConnector;

/**
 * A `Connector` for several servers, or with options of this client:
 *
 *     new Redis({ Connector: connectorTo("a:6379,b:6379,c:6379", { unanswered: "fail" }) })
 *
 * Without `servers` it connects to the `host` and `port` of ioredis. Errors, `gap` and `resumed` are events of the `Redis` object.
 * Each gap is also an `error`.
 */
export function connectorTo(servers?: string | readonly string[], options: Options = {}): ConnectorClass {
  // ioredis would report an invalid address later, and only as an event. Its option `tls` is not known yet.
  if (servers != null) parseAddresses(servers, settingsOf({ tls: true }));
  class CarillonConnector {
    readonly #target: Target;
    #tunnel: Tunnel | undefined;

    constructor(target: unknown) {
      this.#target = target as Target;
    }

    /**
     * Resolves at the first connection to a server. If there is none in time, it resolves with a destroyed stream: ioredis then follows its
     * `retryStrategy` and calls this again. After a rejection, it would never retry.
     */
    async connect(emit: (event: string, value: unknown) => void): Promise<unknown> {
      const { username, password, tls, connectionName, db } = this.#target;
      const own = Object.entries({ username, password, tls, name: connectionName }).filter(
        ([, value]) => value !== undefined && value !== null,
      );
      const settings = settingsOf({ ...Object.fromEntries(own), ...options });
      const tunnel = new Tunnel(parseAddresses(servers ?? serverOf(this.#target), settings, db || undefined), settings);
      this.#tunnel = tunnel;
      for (const event of ['error', 'gap', 'resumed']) tunnel.on(event, (value) => emit(event, value));
      // ioredis does not tell whether `gap` has a listener, and packages make duplicates that the application cannot reach.
      tunnel.on('gap', (gap: Gap) => emit('error', new CarillonError('GAP', describeGap(gap))));
      const end = performance.now() + settings.connectMsMax;
      const failed = () => void (performance.now() >= end && tunnel.stream.destroy());
      tunnel.on('error', failed);
      await tunnel.ready().catch(() => {}); // destroyed, here or by ioredis
      tunnel.off('error', failed);
      return tunnel.stream;
    }

    disconnect(): void {
      void this.#tunnel?.end(this.#target.disconnectTimeout);
    }

    check(): boolean {
      return true;
    }
  }
  return CarillonConnector as unknown as ConnectorClass;
}

/**
 * With this `Connector`, ioredis 5 and 6 miss no message when their server dies:
 *
 *     new Redis({ host: "carillon", Connector })
 */
export const Connector = connectorTo();

function serverOf({ host = 'localhost', port = 6379, path }: Target): string {
  if (path) return `unix://${path}`;
  return isIPv6(host) ? `[${host}]:${port}` : `${host}:${port}`;
}
