import { CarillonError } from './error.js';
import { type Reply, type Word, bytesOf, numberOf } from './resp.js';

/** The maximum that a node accepts in a position. */
const ORIGINS_MAX = 1024;
/** The protocol's limit. */
const ORIGIN_BYTES_MAX = 64;

/** The position of a client in the messages of all nodes. docs/RESUME.md of Carillon describes the protocol. */
export class Position {
  #epoch = 0;
  /** The number of the last message of each origin. */
  #last = new Map<string, number>();
  /** Since the last position from a server. */
  #hasNewOrigin = false;

  /** The origin of the message that is being delivered. */
  origin = '';
  /** The message's publisher and its number there, which are the same in a copy. */
  publisher: number | undefined;
  publication = 0;

  get epoch(): number {
    return this.#epoch;
  }

  get last(): ReadonlyMap<string, number> {
    return this.#last;
  }

  /** Records a message. Returns false for a duplicate. */
  note(name: string, number: number): boolean {
    const last = this.#last.get(name);
    if (last !== undefined && number <= last) return false;
    if (last === undefined && this.#last.size === ORIGINS_MAX) throw tooMany('messages');
    if (last === undefined) this.#hasNewOrigin = true;
    this.#last.set(name, number);
    this.origin = name;
    return true;
  }

  /** Adopts a position from a server. Origins that it does not contain have ended. Returns whether more than numbers has changed. */
  take(epoch: number, seen: Reply[]): boolean {
    if (seen.length > 2 * ORIGINS_MAX) throw tooMany('a position');
    const before = this.#last;
    const isNew = epoch !== this.#epoch || this.#hasNewOrigin;
    this.#hasNewOrigin = false;
    this.#epoch = epoch;
    this.#last = new Map();
    for (let index = 0; index < seen.length; index += 2) {
      const origin = originOf(bytesOf(seen[index]));
      this.#last.set(origin, Math.max(numberOf(seen[index + 1]), before.get(origin) ?? 0));
    }
    return isNew || this.#last.size !== before.size || [...this.#last.keys()].some((origin) => !before.has(origin));
  }

  /** A gap that begins before the client's number shows that this number is from another history, as after the restore of a snapshot. */
  takeGap(origin: string, first: number): void {
    if (first <= (this.#last.get(origin) ?? -1)) this.#last.set(origin, first - 1);
  }

  /** Whether the client can resume. */
  get isKnown(): boolean {
    return this.#last.size > 0;
  }

  /** The arguments of CARILLON SUBSCRIBE for this position. */
  words(): Word[] {
    const origins = [...this.#last].flatMap(([origin, number]) => [origin, String(number)]);
    return ['POSITION', String(this.#epoch), String(this.#last.size), ...origins];
  }
}

export function originOf(origin: Buffer): string {
  if (origin.length > ORIGIN_BYTES_MAX)
    throw new CarillonError('PROTOCOL', `the server sent an origin of more than ${ORIGIN_BYTES_MAX} bytes`);
  return origin.toString('latin1');
}

function tooMany(what: string): CarillonError {
  return new CarillonError('PROTOCOL', `the server sent ${what} of more than ${ORIGINS_MAX} origins`);
}
