// The number of users in a room over all servers.
//
// A server reports its own number as subscriptions, which end with its connection: for 5 users, it subscribes to the room's channels with
// the weights 4 and 1. The count is the sum of each weight times its subscribers (PUBSUB NUMSUB). Nothing is published to these channels.
//
// A change needs two commands, and the sum must be right between them. From 5 to 6, the server therefore first subscribes to 2 and -1, and
// then unsubscribes from 1 and -1.

import { setImmediate as nextTurn } from 'node:timers/promises';
import type { Room } from 'socket.io-adapter';
import { resultWithin } from '../deadline.js';
import { CarillonError } from '../error.js';
import type { IoredisClient } from '../ioredis.js';
import { nameOfRoom, textOfRoom } from './room-name.js';
import type { Wire } from './wire.js';

/** Enough for 262,143 users of one server in one room. */
const BITS = Array.from({ length: 18 }, (_, bit) => 2 ** bit);
const USERS_MAX = 2 ** BITS.length - 1;
const WEIGHTS = BITS.flatMap((weight) => [weight, -weight]);
/** Changes of rooms are combined up to this many names. The client would split a command of more than 1,000. */
const NAMES_TOGETHER = 500;
/** How long a count waits for the changes of its own server. */
const REPORT_MS_MAX = 1_000;

const ofClients = new WeakMap<IoredisClient, Reports>();

export class Counts {
  readonly #wire: Wire;
  readonly #isCounted: (room: Room) => boolean;
  readonly #reports: Reports;

  constructor(wire: Wire, isCounted: (room: Room) => boolean) {
    const { sub } = wire.clients;
    if (!ofClients.has(sub)) ofClients.set(sub, new Reports(sub));
    this.#reports = ofClients.get(sub)!;
    this.#wire = wire;
    this.#isCounted = (room) => isCounted(textOfRoom(room));
  }

  /** Called when a user of this server joins or leaves. */
  change(room: Room, by: 1 | -1): void {
    if (this.#isCounted(room)) this.#reports.change(this.#wire.channel + nameOf(room), by);
  }

  /** Throws for a room that no server reports. Its count would always be 0. */
  check(room: Room): void {
    if (!this.#isCounted(room))
      throw new CarillonError('INVALID', `the room '${textOfRoom(room)}' is not counted; accept it in the option counts of createAdapter`);
  }

  /** The count of a room, including the latest changes of this server. */
  async of(room: Room): Promise<number> {
    this.check(room);
    await this.#reports.sent(this.#wire.channel + nameOf(room));
    return (await this.read([room]))[0]!;
  }

  /** The counts that the broker has. */
  async read(rooms: readonly Room[]): Promise<number[]> {
    const channels = rooms.map(nameOf).map((name) => WEIGHTS.map((weight) => name + weight));
    const listeners = await this.#wire.listeners(channels.flat());
    return channels.map((ofRoom) =>
      Math.max(
        0,
        ofRoom.reduce((sum, channel, index) => sum + WEIGHTS[index]! * listeners.of(channel), 0),
      ),
    );
  }
}

/** The numbers of all adapters on one client. It can subscribe to a name only once, so it reports their sum. */
class Reports {
  readonly #sub: IoredisClient;
  /** Users by room: the real numbers, and those that the broker has. */
  readonly #own = new Map<string, number>();
  readonly #reported = new Map<string, number>();
  readonly #changed = new Set<string>();
  /** The report that is on its way to the broker. */
  #report: Promise<void> | undefined;
  #sending = new Set<string>();

  constructor(sub: IoredisClient) {
    this.#sub = sub;
  }

  change(name: string, by: 1 | -1): void {
    const users = (this.#own.get(name) ?? 0) + by;
    store(this.#own, name, users);
    if (users === (this.#reported.get(name) ?? 0)) this.#changed.delete(name);
    else this.#changed.add(name);
    this.#report ??= this.#sendChanges();
  }

  /** Waits for the report on its way, and for the next one. A busy room always has further changes. */
  async sent(name: string): Promise<void> {
    for (let reports = 0; reports < 2 && this.#report && (this.#changed.has(name) || this.#sending.has(name)); reports += 1)
      await resultWithin(REPORT_MS_MAX, this.#report);
  }

  async #sendChanges(): Promise<void> {
    await nextTurn();
    const added: string[] = [];
    const removed: string[] = [];
    for (const name of this.#changed) {
      if (added.length + removed.length >= NAMES_TOGETHER) break;
      const before = this.#reported.get(name) ?? 0;
      const after = Math.min(this.#own.get(name) ?? 0, USERS_MAX);
      const channel = (weight: number) => name + weight;
      for (const weight of BITS.filter((bit) => (before ^ after) & bit)) {
        added.push(channel(after & weight ? weight : -weight));
        if (before & weight) removed.push(channel(weight), channel(-weight));
      }
      store(this.#reported, name, after);
      this.#changed.delete(name);
      this.#sending.add(name);
    }
    // The client reports errors.
    if (added.length > 0) await this.#sub.subscribe(added).catch(() => {});
    if (removed.length > 0) await this.#sub.unsubscribe(removed).catch(() => {});
    this.#sending = new Set();
    this.#report = this.#changed.size > 0 ? this.#sendChanges() : undefined;
  }
}

/** The channels of a room begin with this, and end with a weight. */
function nameOf(room: Room): string {
  return `count#${nameOfRoom(room)}#`;
}

function store(numbers: Map<string, number>, name: string, users: number): void {
  if (users > 0) numbers.set(name, users);
  else numbers.delete(name);
}
