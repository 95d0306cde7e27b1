import { parseAddresses } from './address.js';
import { type Api, type Carillon, open } from './carillon.js';
import type { IoredisClient } from './ioredis.js';
import type { NodeRedisClient } from './node-redis.js';
import { type Options, settingsOf } from './options.js';

export { Broker, type BrokerStatus, type ClientOptions } from './broker.js';
export { Carillon } from './carillon.js';
export type { Stats, Status } from './client.js';
export { type Drainable, type DrainOptions, drain } from './drain.js';
export { CarillonError, type ErrorCode } from './error.js';
export type { Options } from './options.js';
export { reconnectUsers } from './reconnect.js';
export type { Reply } from './resp.js';
export type { BrokerSettings } from './settings.js';
export type { Gap } from './subscriptions.js';
export type { Unrecovered, UnrecoveredReason } from './unrecovered.js';
export type { IoredisClient, NodeRedisClient };

/**
 * Connects to a Carillon cluster, or to any Redis from version 6 on.
 *
 * `servers` contains one or more addresses, as a list or separated by commas: `host:port`, `redis://user:password@host:port/database`,
 * `rediss://…` for TLS, or `unix:///path`. A host name can resolve to several servers.
 *
 *     const carillon = connect("carillon:6379");
 *     const io = new Server({ adapter: createAdapter(carillon.pub, carillon.sub) });
 *
 * Returns immediately. Commands wait until the client is connected.
 */
export function connect(servers: string | readonly string[], options: Options & { api: 'node-redis' }): Carillon<NodeRedisClient>;
export function connect(servers: string | readonly string[], options?: Options & { api?: 'ioredis' }): Carillon<IoredisClient>;
export function connect(servers: string | readonly string[], { api = 'ioredis', ...options }: Options & { api?: Api } = {}) {
  const settings = settingsOf(options);
  return open(parseAddresses(servers, settings), settings, api);
}
