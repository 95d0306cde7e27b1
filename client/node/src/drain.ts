// Stops a Socket.IO server so that its clients move to other servers one after the other. It works with any adapter.

import cluster from 'node:cluster';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { Server } from 'node:net';
import { setTimeout as pause } from 'node:timers/promises';
import { isClusterEngine, relayedWebSockets, stopRelaying } from './cluster-engine.js';
import { type EngineSocket, dismiss, dismissRelayed } from './dismiss.js';
import { CarillonError } from './error.js';
import { Handovers } from './handovers.js';

/** Timeout for `io.close()`, which waits for every HTTP request and for clients that have lost their network. */
const CLOSE_MS_MAX = 5_000;
const STARTING_CHECK_MS = 50;
/** The limit of Node's timers. */
const DURATION_MS_MAX = 2 ** 31 - 1;

export interface DrainOptions {
  /** Time over which the connections are closed. Default: 10,000. */
  overMs?: number;
  /**
   * Time for which the server keeps running after that: other servers may ask it for the missed events of its last clients. Default:
   * 2,000, because Socket.IO's client reconnects within 1,500 ms.
   */
  lingerMs?: number;
  /** The HTTP server, if Socket.IO does not know it: after `io.bind(engine)`. */
  httpServer?: Server;
}

/** The used part of Socket.IO's `Server`. This package does not depend on Socket.IO. */
export interface Drainable {
  engine: object;
  close(done?: () => void): unknown;
}

interface Engine {
  clients: Record<string, EngineSocket>;
  use(middleware: Middleware): void;
}

type Middleware = (
  request: IncomingMessage & { _query?: { sid?: string } },
  response: ServerResponse,
  next: (error?: Error) => void,
) => void;

const draining = new WeakMap<Drainable, Promise<void>>();

/**
 * Rejects new clients, closes the connections of the others evenly over `overMs`, and then closes the server. Resolves after at most
 * `overMs + max(lingerMs, 2000)` and five seconds, plus the time in which Carillon's adapter passes on namespaces.
 * A cluster engine can add five seconds. A second call waits for the first one, and so does `io.close()`.
 */
export async function drain(io: Drainable, { overMs = 10_000, lingerMs = 2_000, httpServer }: DrainOptions = {}): Promise<void> {
  for (const [name, value] of Object.entries({ overMs, lingerMs })) {
    const isValid = typeof value === 'number' && value >= 0 && value <= DURATION_MS_MAX;
    if (!isValid)
      throw new CarillonError('INVALID', `${name} is ${String(value)}; use a number of milliseconds from 0 to ${DURATION_MS_MAX}`);
  }
  if (typeof (io.engine as Engine | undefined)?.use !== 'function') {
    throw new CarillonError(
      'INVALID',
      'drain needs a Server of Socket.IO 4.6 or newer that is attached to an HTTP server; pass the Server, not a namespace',
    );
  }
  if (!draining.has(io)) draining.set(io, closeGradually(io, overMs, lingerMs, httpServer));
  await draining.get(io);
}

async function closeGradually(io: Drainable, overMs: number, lingerMs: number, given: Server | undefined): Promise<void> {
  const { engine, httpServer: attached } = io as Drainable & { engine: Engine; httpServer?: Server };
  const http = attached ?? given;
  engine.use(rejectNewClients(engine));
  // NestJS closes the server at the same signal, which would disconnect all clients at once.
  const { close } = io;
  io.close = (done) => draining.get(io)!.then(done);
  // A worker would get its share of all reconnects. Any other port stays open: clients with long polling need it until their turn.
  const restoreListeners = cluster.isWorker && http?.listening ? stopListening(http) : undefined;

  const turns = [
    ...Object.values(engine.clients).map((socket) => () => dismiss(socket, isClusterEngine(engine))),
    ...(isClusterEngine(engine) ? relayedWebSockets(engine) : []).map((transport) => () => dismissRelayed(transport)),
  ];
  const [dismissed, startMs] = [[] as Promise<void>[], performance.now()];
  for (const [index, turn] of turns.entries()) {
    const waitMs = startMs + (overMs * index) / turns.length - performance.now();
    if (waitMs > 0) await pause(waitMs);
    dismissed.push(turn());
  }
  if (turns.length > 0) await Promise.all([...dismissed, pause(lingerMs)]);
  while (Handovers.of(io).starting.size > 0 && performance.now() < startMs + overMs + lingerMs) await pause(STARTING_CHECK_MS);
  if (isClusterEngine(engine)) await stopRelaying(engine);

  io.close = close;
  restoreListeners?.();
  if (!attached) given?.close();
  await Handovers.of(io).waitFor(Promise.resolve(io.close()), CLOSE_MS_MAX);
}

/** Keeps the open connections. The listeners of `close` would end the engine early; the result restores them for the final `close()`. */
function stopListening(http: Server): () => void {
  const listeners = http.rawListeners('close') as (() => void)[];
  Server.prototype.close.call(http.removeAllListeners('close'));
  return () => listeners.forEach((listener) => http.on('close', listener));
}

function rejectNewClients(engine: Engine): Middleware {
  return (request, response, next) => {
    const sid = request._query?.sid;
    if (sid && engine.clients[sid]) return next();
    // With keep-alive, the client's next attempt would reach this server again.
    response.setHeader('Connection', 'close');
    // A cluster engine serves the requests of any session. With an upgrade, that session would move to this server.
    next(sid && !request.headers.upgrade ? undefined : new Error('the server is draining'));
  };
}
