// Makes a client of Socket.IO close its connection and reconnect.
//
// If the server closed it, the client's events on the way would be lost. After `socket.disconnect()`, the client would not reconnect, and on
// a WebSocket it ignores the packet `close`. But it closes at once at a packet that it cannot read, and keeps later events for its next
// connection. The type `error` is such a packet: it has no code in the protocol.

import type { EventEmitter } from 'node:events';
import { resultWithin } from './deadline.js';

/** Timeout for each of the two round trips. After them, the server closes the connection. */
const ANSWER_MS_MAX = 1_000;
/** The server cannot close a WebSocket that another one relays, so it waits longer for that client. */
const RELAYED_ANSWER_MS_MAX = 5_000;

interface Packet {
  type: string;
  data?: unknown;
}

interface Closable extends EventEmitter {
  readyState: string;
  close(): void;
}

/** The used part of Engine.IO's `Socket`. */
export interface EngineSocket extends Closable {
  /** A cluster engine leaves this at `polling` when another server relays the WebSocket. */
  transport: { name: string };
  write(data: unknown, ...rest: unknown[]): unknown;
  sendPacket(type: string): void;
  close(discard?: boolean): void;
}

/** The used part of Engine.IO's `Transport`. */
export interface Transport extends Closable {
  name: string;
  writable: boolean;
  send(packets: Packet[]): void;
}

/** Stops all events to a client. */
export function mute(socket: Pick<EngineSocket, 'write'>): void {
  const write = socket.write.bind(socket);
  socket.write = (data, ...rest) => (isAck(data) ? write(data, ...rest) : socket);
}

export async function dismiss(socket: EngineSocket, hasClusterEngine: boolean): Promise<void> {
  const mayBeRelayed = hasClusterEngine && socket.transport.name === 'polling';
  mute(socket);
  const hasAnswered = await askToClose(socket, (type) => socket.sendPacket(type), mayBeRelayed ? RELAYED_ANSWER_MS_MAX : ANSWER_MS_MAX);
  // An orderly close waits 30 seconds for another poll, and does not notice a relayed one.
  socket.close(hasAnswered || mayBeRelayed);
}

/** For a WebSocket whose session is at another server. */
export async function dismissRelayed(transport: Transport): Promise<void> {
  const send = transport.send.bind(transport);
  transport.send = (packets) => send(packets.filter(({ data }) => isAck(data)));
  await askToClose(transport, (type) => send([{ type }]), ANSWER_MS_MAX);
  transport.close();
}

/**
 * The caller has stopped the events, and the ping waits for the last one. If the client read an event together with the error, it would
 * get that event twice: from its own buffer, and from the recovery. Returns whether the client has answered the ping.
 */
async function askToClose(connection: Closable, send: (type: string) => void, pongMsMax: number): Promise<boolean> {
  if (connection.readyState !== 'open') return false;
  const closed = new Promise((resolve) => connection.once('close', resolve));
  const answered = new Promise((resolve) => connection.on('packet', ({ type }: Packet) => type === 'pong' && resolve(type)));
  send('ping');
  if ((await resultWithin(pongMsMax, Promise.race([answered, closed]))) !== 'pong') return false;
  if (connection.readyState === 'open') send('error');
  await resultWithin(ANSWER_MS_MAX, closed);
  return true;
}

/** Recovery does not repeat acknowledgements, so they pass as long as possible. 3 is their type in Socket.IO's default encoding. */
function isAck(data: unknown): boolean {
  return typeof data === 'string' && data.startsWith('3');
}
