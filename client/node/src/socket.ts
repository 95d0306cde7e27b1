// Opens a socket to one address.

import net from 'node:net';
import tls from 'node:tls';
import type { Address } from './address.js';

/** After this time without an answer from the host, another socket tries the same address. */
const REDIAL_MS = 250;
/** Limit for the sockets that try one address at the same time. */
const SOCKETS_MAX = 12;
/** All sockets read into this, one after the other. */
const READ_BUFFER = Buffer.allocUnsafe(64 * 1024);

/**
 * The result of the first socket that gets an answer. A load balancer, such as a Service of Kubernetes, can lead a socket to a dead host,
 * and then does so with all of its retransmissions.
 */
export async function socketTo({ host, port, path, tls: options }: Address, signal: AbortSignal): Promise<net.Socket> {
  const where = path === undefined ? { host, port } : { path };
  const sockets = new Set<net.Socket>();
  let timer: NodeJS.Timeout | undefined;
  try {
    const first = await new Promise<net.Socket>((resolve, reject) => {
      const dial = () => {
        const socket = options ? tls.connect({ ...where, ...options }) : connectDirectly(where);
        sockets.add(socket.once('connect', () => resolve(socket)).on('error', reject));
        if (sockets.size < SOCKETS_MAX) timer = setTimeout(dial, REDIAL_MS);
      };
      signal.addEventListener('abort', () => reject(signal.reason));
      dial();
    });
    sockets.delete(first);
    return first;
  } finally {
    clearTimeout(timer);
    for (const socket of sockets) socket.destroy();
  }
}

/** Emits `data` without Node's readable stream, which takes a tenth of the time for a packet with one message. */
function connectDirectly(where: net.NetConnectOpts): net.Socket {
  const callback = (length: number) => {
    socket.emit('data', Buffer.from(READ_BUFFER.subarray(0, length)));
    return true;
  };
  const socket: net.Socket = net.connect({ ...where, onread: { buffer: READ_BUFFER, callback } });
  return socket;
}
