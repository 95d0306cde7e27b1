// An adapter for Socket.IO. Requests do not wait for dead servers, and a user recovers at any server, even after their own was killed.

import { inspect } from 'node:util';
import type { Socket } from 'socket.io';
import type { Adapter } from 'socket.io-adapter';
import { CarillonAdapter } from './adapter/carillon-adapter.js';
import { type Clients, checkClients } from './adapter/clients.js';
import { Budget } from './adapter/recovery/budget.js';
import { type Identify, NO_LOGINS } from './adapter/recovery/login.js';
import { RedisEmitter } from './adapter/redis-emitter.js';
import { CarillonError } from './error.js';

/** Memory for the events of all namespaces. Every static server needs it, but only two dynamic ones. */
const ARCHIVE_BYTES = { static: 32 * 1024 * 1024, dynamic: 64 * 1024 * 1024 };

/** A smaller number was probably meant as megabytes. */
const ARCHIVE_BYTES_MIN = 64 * 1024;

declare module 'socket.io-adapter' {
  interface Adapter {
    /** The rooms of all servers. Only `carillon/adapter` and the classic Redis adapter have this method. */
    allRooms(): Promise<Set<string>>;
  }
}

/** Undefined, null or an empty string if nobody is logged in. Such a session cannot be recovered. */
export type UserId = string | number | bigint | undefined | null;

/** A method, so that an application can give the socket its own types. */
type IdentifyUser = { identify(socket: Socket): UserId | PromiseLike<UserId> }['identify'];

export interface AdapterOptions {
  /**
   * Says who the user of a socket is, and is required with `connectionStateRecovery`. A session continues only for the same id. The adapter
   * calls it after the middleware and before your handler of `connection`, and `socket.data` then has only what the middleware has just
   * stored. An application without logins sets `"no-logins"`.
   */
  identify?: IdentifyUser | 'no-logins';
  /** Prefix of all channel names. It separates applications that share a broker, and must differ from the `key` of a classic adapter. Default: `carillon`. */
  prefix?: string;
  /** The rooms for `countUsers` and `watchUsers`: all, or those that a function of the name accepts. Default: none. */
  counts?: boolean | ((room: string) => boolean);
  /** With `dynamic`, a server receives only the events for the rooms of its own users. Default: `static`, all events. */
  subscriptionMode?: 'static' | 'dynamic';
  /** Receives what `@socket.io/redis-emitter` sends: `true`, or the emitter's `key`. It needs the package `notepack.io`. */
  redisEmitter?: boolean | string;
  /** Memory for the events that absent users may need, over all namespaces. Default: 32 MiB, or 64 MiB in the dynamic mode. */
  archiveBytesMax?: number;
}

/**
 * Creates the adapter for `new Server({ adapter: createAdapter(carillon) })`. All servers must use it: its messages differ from those of
 * the official adapters.
 */
export function createAdapter(clients: Clients, options: AdapterOptions = {}): (namespace: Adapter['nsp']) => Adapter {
  checkClients('createAdapter', clients);
  const { prefix = 'carillon', counts = false, subscriptionMode = 'static', redisEmitter = false, identify } = options;
  if (identify !== undefined && identify !== NO_LOGINS && typeof identify !== 'function')
    throw new CarillonError(
      'INVALID',
      `identify is ${inspect(identify)}; use a function, such as (socket) => socket.data.user?.id, or "no-logins"`,
    );
  if (!['static', 'dynamic'].includes(subscriptionMode))
    throw new CarillonError('INVALID', `subscriptionMode is ${subscriptionMode}; use "static" or "dynamic"`);
  if (typeof counts !== 'boolean' && typeof counts !== 'function')
    throw new CarillonError('INVALID', `counts is ${String(counts)}; use true, false or a function of the room`);
  if (typeof redisEmitter !== 'boolean' && typeof redisEmitter !== 'string')
    throw new CarillonError('INVALID', `redisEmitter is ${String(redisEmitter)}; use true, false or the key of the emitter`);
  const { archiveBytesMax = ARCHIVE_BYTES[subscriptionMode] } = options;
  if (!Number.isFinite(archiveBytesMax) || archiveBytesMax < ARCHIVE_BYTES_MIN)
    throw new CarillonError(
      'INVALID',
      `archiveBytesMax is ${inspect(archiveBytesMax)}; use a number of bytes, at least ${ARCHIVE_BYTES_MIN}`,
    );
  const settings = {
    clients,
    prefix,
    identify: identify as Identify | undefined,
    isDynamic: subscriptionMode === 'dynamic',
    isCounted: counts === true ? () => true : counts || undefined,
    redisEmitter: redisEmitter === false ? undefined : new RedisEmitter(redisEmitter === true ? 'socket.io' : redisEmitter),
    budget: new Budget(archiveBytesMax, (events) => (clients.sub.stats.evicted += events)),
  };
  // Socket.IO calls this function with `new`.
  return function (namespace) {
    return new CarillonAdapter(namespace, settings);
  };
}

/** A namespace of Socket.IO, or a server for its main namespace. */
export type Scope = { adapter: Adapter } | { sockets: { adapter: Adapter } };

/**
 * Resolves when all servers have applied what this one has done so far: its events, its commands such as `socketsLeave`, and the changes of
 * its users' rooms and `socket.data`. Rejects if a running server does not answer within five seconds.
 */
export async function synchronize(scope: Scope): Promise<void> {
  const adapter = adapterOf(scope);
  if (!adapter) throw new CarillonError('INVALID', 'synchronize takes a server or a namespace that uses createAdapter(carillon)');
  await adapter.synchronize();
}

/** The number of sockets in a room over all servers. It needs the option `counts`, and sends no message to other servers. */
export async function countUsers(scope: Scope, room: string): Promise<number> {
  return countingOf(scope).counts.of(room);
}

/** Calls the listener with the count of a room, and after each change, at most ten times a second. Returns the function that ends the watch. */
export function watchUsers(scope: Scope, room: string, listener: (users: number) => void): () => void {
  return countingOf(scope).watches.add(room, listener);
}

function adapterOf(scope: Scope): CarillonAdapter | undefined {
  const { adapter, sockets } = scope as { adapter?: unknown; sockets?: { adapter?: unknown } };
  const own = sockets?.adapter ?? adapter;
  return own instanceof CarillonAdapter ? own : undefined;
}

function countingOf(scope: Scope): NonNullable<CarillonAdapter['counting']> {
  const counting = adapterOf(scope)?.counting;
  if (counting) return counting;
  throw new CarillonError('INVALID', 'this namespace does not count users; use createAdapter(carillon, { counts: true }) on all servers');
}
