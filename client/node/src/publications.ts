/** Maximum number of stored ranges for each publisher. A subscriber that gets all messages of a publisher needs one. */
const RANGES_MAX = 4_096;
/** A message is remembered for at least this time: twice the 15 minutes for which publishers repeat it by default. */
const PERIOD_MS = 1_800_000;
/** A period ends early at this size. That is enough for 60,000 publishers, or for two million ranges. */
const PERIOD_BYTES_MAX = 32 * 1024 * 1024;
/** Estimated memory of a publisher, and of a range. */
const PUBLISHER_BYTES = 512;
const RANGE_BYTES = 16;

/** The numbers that have arrived, as ranges in ascending order. */
class Arrived {
  #from: number[] = [];
  #to: number[] = [];

  get ranges(): number {
    return this.#to.length;
  }

  has(number: number): boolean {
    const at = this.#before(number);
    return at >= 0 && number <= this.#to[at]!;
  }

  /** Returns false if the number has already arrived. */
  add(number: number): boolean {
    const at = this.#before(number);
    if (at >= 0 && number <= this.#to[at]!) return false;
    if (at >= 0 && number === this.#to[at]! + 1) {
      this.#to[at] = number;
      return true;
    }
    this.#from.splice(at + 1, 0, number);
    this.#to.splice(at + 1, 0, number);
    if (this.#to.length === 2 * RANGES_MAX) [this.#from, this.#to] = [this.#from.slice(RANGES_MAX), this.#to.slice(RANGES_MAX)];
    return true;
  }

  /** The last range that begins at or before the number, or -1. It is nearly always the last of all. */
  #before(number: number): number {
    let at = this.#to.length - 1;
    while (at >= 0 && this.#from[at]! > number) at -= 1;
    return at;
  }
}

/**
 * Detects copies. A publisher that gets no reply sends its message again through another server, with the same number.
 */
export class Publications {
  /** The publishers of this period and of the one before. Memory therefore follows the number of active publishers. */
  #current = new Map<number, Arrived>();
  #previous = new Map<number, Arrived>();
  #bytes = 0;
  #sinceMs: number | undefined;

  /** Records a message. Returns false for a copy. */
  note(publisher: number, number: number, nowMs: number): boolean {
    if (this.#previous.get(publisher)?.has(number)) return false;
    let arrived = this.#current.get(publisher);
    if (!arrived) {
      this.#current.set(publisher, (arrived = new Arrived()));
      this.#bytes += PUBLISHER_BYTES;
    }
    const before = arrived.ranges;
    if (!arrived.add(number)) return false;
    this.#bytes += (arrived.ranges - before) * RANGE_BYTES;
    if (this.#bytes >= PERIOD_BYTES_MAX || nowMs - (this.#sinceMs ??= nowMs) >= PERIOD_MS) {
      [this.#previous, this.#current, this.#bytes, this.#sinceMs] = [this.#current, new Map(), 0, nowMs];
    }
    return true;
  }
}
