// A server's time as a keeper: it subscribes to all rooms, copies the past from another keeper, and then stores what arrives.

import { MessageType } from 'socket.io-adapter';
import type { Message, Wire } from '../wire.js';
import type { Stamp } from './archive.js';
import type { Calls } from './calls.js';
import { COPY_MS_MAX, Keeper } from './keeper.js';
import { type Cut, cutOf } from './offsets.js';
import { CALL, type Item, RESULT } from './protocol.js';
import { refreshPosition } from './refresh.js';
import { ROOMS } from './routes.js';

/** If this much arrives during the copy, it replaces the past anyway. */
const BACKLOG_BYTES_MAX = 64 * 1024 * 1024;
/** Number of failed requests after which the next keeper is asked. */
const FAILURES_MAX = 3;

export class Duty {
  /** Undefined during the copy. */
  keeper: Keeper | undefined;
  readonly #wire: Wire;
  readonly #calls: Calls;
  readonly #keptMs: number;
  readonly #pattern: string;
  /** What has arrived during the copy. */
  readonly #backlog: ((keeper: Keeper) => void)[] = [];
  #backlogBytes = 0;
  #hasEnded = false;

  readonly #onMessage = (pattern: string, _channel: Buffer, payload: Buffer) => {
    const message = pattern === this.#pattern && this.#wire.read(payload);
    if (message) this.take(message, payload);
  };

  /** Another server may have received only the copy of an event. */
  readonly #onCopy = (channel: Buffer, payload: Buffer) => {
    const message = channel.toString().startsWith(this.#wire.channel) && this.#wire.read(payload);
    if (message && message.type === MessageType.BROADCAST) this.take(message, payload);
  };

  readonly #onPosition = () => {
    const cut = cutOf(this.#wire.clients.sub.position);
    this.#apply((keeper) => keeper.notePosition(cut));
  };

  constructor(wire: Wire, calls: Calls, keptMs: number) {
    this.#wire = wire;
    this.#calls = calls;
    this.#keptMs = keptMs;
    this.#pattern = `${(wire.channel + ROOMS).replace(/[\\*?[\]]/g, '\\$&')}*`;
  }

  /** `donors` returns the other keepers. Rejects if the broker does not allow a keeper. */
  async begin(donors: () => string[]): Promise<void> {
    const { sub } = this.#wire.clients;
    sub.on('pmessageBuffer', this.#onMessage).on('copy', this.#onCopy).on('position', this.#onPosition);
    await Promise.all([sub.psubscribe(this.#pattern), refreshPosition(this.#wire)]);
    if (!sub.position.isKnown) throw new Error('the broker does not number its messages (CARILLON SUBSCRIBE)');
    const since = cutOf(sub.position);
    let keeper: Keeper | undefined;
    for (const uid of donors()) keeper ??= await this.#copy(uid, since, donors);
    keeper ??= new Keeper(this.#wire, this.#keptMs, { floor: Object.entries(since.last), firstEpochs: [] }, []);
    for (const change of this.#backlog.splice(0)) change(keeper);
    this.keeper = keeper;
  }

  /** Called while the client delivers the message. */
  take(message: Message, payload: Buffer): void {
    if (message.type === CALL || message.type === RESULT) return;
    const { origin, last } = this.#wire.clients.sub.position;
    const stamp: Stamp = [origin, last.get(origin) ?? 0];
    if (!this.keeper) this.#backlogBytes += payload.length;
    this.#apply((keeper) => keeper.take(message, payload, stamp));
  }

  end(): void {
    this.#hasEnded = true;
    const { sub } = this.#wire.clients;
    sub.off('pmessageBuffer', this.#onMessage).off('copy', this.#onCopy).off('position', this.#onPosition);
    void sub.punsubscribe(this.#pattern);
  }

  #apply(change: (keeper: Keeper) => void): void {
    if (this.keeper) change(this.keeper);
    else this.#backlog.push(change);
  }

  async #copy(uid: string, since: Cut, donors: () => string[]): Promise<Keeper | undefined> {
    const [items, end] = [[] as Item[], performance.now() + COPY_MS_MAX];
    const isUseful = () => !this.#hasEnded && donors().includes(uid) && performance.now() < end && this.#backlogBytes < BACKLOG_BYTES_MAX;
    for (let failures = 0; failures < FAILURES_MAX && isUseful();) {
      const page = await this.#calls.ask(uid, 'page', { since, index: items.length });
      if (typeof page === 'string') {
        failures += 1;
        continue;
      }
      for (const item of page.items) items.push(item);
      if (page.isLast) return new Keeper(this.#wire, this.#keptMs, page.extent, items);
    }
    return undefined;
  }
}
