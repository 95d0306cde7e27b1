// Stops a Socket.IO server so that its clients move to other servers one after the other. It works with any adapter.

import type { IncomingMessage, ServerResponse } from 'node:http';
import { setTimeout as pause } from 'node:timers/promises';
import { resultWithin } from './deadline.js';
import { CarillonError } from './error.js';

/** Timeout for `io.close()`, which waits for every HTTP request and for clients that have lost their network. */
const CLOSE_MS_MAX = 5_000;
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
}

/** The used part of Socket.IO's `Server`. This package does not depend on Socket.IO. */
export interface Drainable {
  engine: object;
  close(): unknown;
}

interface Engine {
  clients: Record<string, { close(): void }>;
  use(middleware: typeof rejectHandshake): void;
}

const draining = new WeakMap<Drainable, Promise<void>>();

/**
 * Rejects new clients, closes the connections of the others evenly over `overMs`, and then closes the server. Resolves after at most
 * `overMs + lingerMs` and five seconds. A second call waits for the first one.
 */
export async function drain(io: Drainable, { overMs = 10_000, lingerMs = 2_000 }: DrainOptions = {}): Promise<void> {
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
  if (!draining.has(io)) draining.set(io, closeGradually(io, overMs, lingerMs));
  await draining.get(io);
}

async function closeGradually(io: Drainable, overMs: number, lingerMs: number): Promise<void> {
  const engine = io.engine as Engine;
  // The port stays open: clients with long polling need it until their turn.
  engine.use(rejectHandshake);
  const [connections, startMs] = [Object.values(engine.clients), performance.now()];
  for (const [index, connection] of connections.entries()) {
    const waitMs = startMs + (overMs * index) / connections.length - performance.now();
    if (waitMs > 0) await pause(waitMs);
    // After `socket.disconnect()`, a client would neither reconnect nor recover its state.
    connection.close();
  }
  if (connections.length > 0) await pause(lingerMs);
  await resultWithin(CLOSE_MS_MAX, Promise.resolve(io.close()));
}

function rejectHandshake(
  request: IncomingMessage & { _query?: { sid?: string } },
  response: ServerResponse,
  next: (error?: Error) => void,
): void {
  if (request._query?.sid) return next();
  // With keep-alive, the client's next attempt would reach this server again.
  response.setHeader('Connection', 'close');
  next(new Error('the server is draining'));
}
