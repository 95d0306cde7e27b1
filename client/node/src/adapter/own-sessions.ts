// The sessions of this server's clients, as news for other servers.

import type { Adapter, Room, Session, SocketId } from 'socket.io-adapter';
import type { SessionNews } from './sessions.js';
import type { Wire } from './wire.js';

/** The type of a message with `SessionNews`. */
export const SESSIONS = 101;
export const EVENT_PACKET = 2;

/** Maximum number of sessions in one message. */
const SESSIONS_TOGETHER = 1_000;
/** Timeout for the application's middleware to accept a recovered client. */
const RETURN_MS_MAX = 30_000;

/** The used part of Socket.IO's `Socket`. */
export interface Socket {
  id: SocketId;
  rooms: Set<Room>;
  conn: { close(): void };
  packet(packet: { type: number; data: unknown[] }): void;
}

/** A restored session whose socket is not connected yet. */
interface Returning {
  session: Session;
  /** The events since the session was restored. */
  later: (socket: Socket) => unknown[][];
  /** Called when the socket has connected or failed. */
  ended?: () => void;
}

export class OwnSessions {
  readonly #adapter: Adapter;
  readonly #send: (news: SessionNews) => void;
  /** Sockets whose rooms have changed. */
  readonly #changed = new Set<SocketId>();
  /** The private ids of this server's clients. */
  readonly #pids = new Map<SocketId, string>();
  readonly #returning = new Map<SocketId, Returning>();
  #gathering: NodeJS.Immediate | undefined;

  constructor(adapter: Adapter, send: (news: SessionNews) => void) {
    this.#adapter = adapter;
    this.#send = send;
    // Before the application's own handlers, which may send events.
    adapter.nsp.on('connect', (socket: Socket) => this.#welcome(socket));
  }

  close(): void {
    clearImmediate(this.#gathering);
    this.#sendChanged();
  }

  /** Called when the rooms of a client have changed. All changes of one event loop iteration are sent in one message. */
  note(id: SocketId): void {
    this.#changed.add(id);
    this.#gathering ??= setImmediate(() => this.#sendChanged());
  }

  /** Called when a client has lost its connection and can recover. */
  persist(session: Omit<Session, 'missedPackets'>): void {
    this.#pids.delete(session.sid);
    this.#send({ ended: [session as Session] });
  }

  /** Called when a session was restored. No other server restores it from now on. */
  expect(returning: Returning): void {
    const { sid } = returning.session;
    this.#send({ live: [{ ...returning.session, missedPackets: [] }] });
    this.#returning.get(sid)?.ended?.();
    this.#returning.set(sid, returning);
    // The application's middleware may never answer.
    setTimeout(() => this.#returning.get(sid) === returning && this.left(sid), RETURN_MS_MAX).unref();
  }

  /** Called when a client has left all rooms. If it was just recovering, it can try again at once. */
  left(id: SocketId): void {
    this.note(id);
    const returning = this.#returning.get(id);
    if (!returning) return;
    this.#returning.delete(id);
    returning.ended?.();
    this.#send({ ended: [{ ...returning.session, missedPackets: [] }] });
  }

  #sendChanged(): void {
    this.#gathering = undefined;
    const news = { live: [] as Session[], gone: [] as string[] };
    for (const id of this.#changed) {
      const [rooms, socket] = [this.#adapter.sids.get(id), this.#adapter.nsp.sockets.get(id)];
      const pid = socket?.pid as string | undefined;
      if (rooms && pid) {
        this.#pids.set(id, pid);
        news.live.push({ sid: id, pid, rooms: [...rooms], data: socket.data } as unknown as Session);
      } else if (this.#pids.has(id)) {
        news.gone.push(this.#pids.get(id)!);
        this.#pids.delete(id);
      }
    }
    this.#changed.clear();
    if (news.live.length + news.gone.length > 0) this.#send(news);
  }

  /** Called for each new connection. Socket.IO sends no events between restoring a session and this moment, so they are sent here. */
  #welcome(socket: Socket): void {
    this.note(socket.id);
    const returning = this.#returning.get(socket.id);
    if (!returning) return;
    this.#returning.delete(socket.id);
    // The other servers have the session already. If the application disconnects the client at once, they must hear of it.
    this.#pids.set(socket.id, returning.session.pid);
    for (const data of returning.later(socket)) socket.packet({ type: EVENT_PACKET, data });
    returning.ended?.();
  }
}

/** Sends sessions to a channel, in messages of limited length. */
export function sendNews(wire: Wire, { isAll = false, live = [], ended = [], gone = [] }: SessionNews, to: string): void {
  if (isAll || gone.length > 0) wire.send({ type: SESSIONS, data: { isAll, gone } }, to);
  for (const [kind, sessions] of Object.entries({ live, ended })) {
    for (let index = 0; index < sessions.length; index += SESSIONS_TOGETHER) {
      const part = sessions.slice(index, index + SESSIONS_TOGETHER);
      // If the data of one client cannot be encoded, the other sessions are still sent.
      if (!wire.send({ type: SESSIONS, data: { [kind]: part } }, to))
        for (const session of part) wire.send({ type: SESSIONS, data: { [kind]: [session] } }, to);
    }
  }
}
