// A Socket.IO client of server.mjs that records what it experiences.

import { io } from 'socket.io-client';
import { Tally } from '../../../../cluster-tests/compat/lib/tally.mjs';
import { sum } from './figures.mjs';
import { until } from './until.mjs';

const ROOM_USERS = 10;
/** Users connect in groups, which fit into a server's backlog. */
const USERS_TOGETHER = 100;

/** Fills `users` with users in rooms of ten. Returns the rooms. */
export async function signIn(users, count, balance, options) {
  const rooms = Array.from({ length: Math.ceil(count / ROOM_USERS) }, (_, index) => `room-${index}`);
  while (users.length < count) {
    users.push(new User(balance, [rooms[Math.floor(users.length / ROOM_USERS)]], options));
    if (users.length % USERS_TOGETHER === 0 || users.length === count) await until('the users have signed in', () => users.every(({ signIns }) => signIns > 0));
  }
  return rooms;
}

export class User {
  signIns = 0;
  longestAwayMs = 0;
  /** The time of each reconnect. */
  returns = [];
  /** The most bytes that the adapter has added to an event, with quotes and comma. */
  addedBytes = 0;
  /** The numbers that have arrived, by process and room. */
  #streams = new Map();

  /** `balance` returns the address for each attempt, as a load balancer would. */
  constructor(balance, rooms, options) {
    this.rooms = rooms;
    this.socket = io(balance(), { transports: ['websocket'], forceNew: true, auth: { rooms }, ...options });
    this.socket.io.on('reconnect_attempt', () => (this.socket.io.uri = balance()));
    let leftMs;
    this.socket.on('signed in', () => (this.signIns += 1));
    this.socket.on('tick', (...args) => this.#note(...args));
    this.socket.on('disconnect', () => (leftMs = performance.now()));
    this.socket.on('connect', () => {
      this.firstId ??= this.socket.id;
      if (leftMs === undefined) return;
      this.returns.push(performance.now());
      this.longestAwayMs = Math.max(this.longestAwayMs, performance.now() - leftMs);
    });
  }

  #note(name, number, offset) {
    if (!this.#streams.has(name)) this.#streams.set(name, new Tally());
    this.#streams.get(name).add(number);
    if (offset) this.addedBytes = Math.max(this.addedBytes, offset.length + 3);
  }

  get doubled() {
    return sum([...this.#streams.values()].map(({ doubled }) => doubled.length));
  }

  get reordered() {
    return sum([...this.#streams.values()].map(({ reordered }) => reordered.length));
  }

  /** How many events of a pod have arrived. */
  received(pod) {
    return sum(this.rooms.map((room) => this.#streams.get(`${pod.pid} ${room}`)?.seen.size ?? 0));
  }

  /** `emitted` is the result of the pod's operation `tick`. */
  lost(pod, emitted) {
    return sum(this.rooms.map((room) => emitted[room] ?? 0)) - this.received(pod);
  }

  /** Whether the server has the data and the rooms of the first connection. */
  async hasState() {
    const state = await this.socket.timeout(20_000).emitWithAck('state').catch(() => undefined);
    return state?.data.firstId === this.firstId && state.rooms.join() === this.rooms.join();
  }
}
