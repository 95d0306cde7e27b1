// When thousands of users move, a message for each one would cost more than their connections. This gathers their reports and calls.

/** A burst has more than this many items in one period. Its items wait for up to `WAIT_MS`. */
const BURST_ITEMS = 40;
const PERIOD_MS = 200;
const WAIT_MS = 50;
/** Limits for one message, well below the 8 MiB that may wait for a subscriber. A larger item travels alone. */
export const BATCH_ITEMS = 200;
const BATCH_BYTES = 512 * 1024;
/** Deeper values could overflow the stack in JSON.stringify. */
const DEPTH_MAX = 200;

/** Decides when the gathered items are sent. */
export class Gathering {
  readonly #send: () => void;
  #immediate: NodeJS.Immediate | undefined;
  #timer: NodeJS.Timeout | undefined;
  #period = { end: 0, items: 0, followsBurst: false };

  readonly sendNow = (): void => {
    clearImmediate(this.#immediate);
    clearTimeout(this.#timer);
    this.#immediate = this.#timer = undefined;
    this.#send();
  };

  constructor(send: () => void) {
    this.#send = send;
  }

  /** At the end of this turn of the event loop. */
  sendSoon(): void {
    this.#immediate ??= setImmediate(this.sendNow);
  }

  /** As `sendSoon`, except in a burst. Called for each item. */
  sendWithOthers(): void {
    const now = performance.now();
    const { end, items } = this.#period;
    if (now > end) this.#period = { end: now + PERIOD_MS, items: 0, followsBurst: items > BURST_ITEMS && now < end + PERIOD_MS };
    this.#period.items += 1;
    if (this.#period.followsBurst || this.#period.items > BURST_ITEMS) this.#timer ??= setTimeout(this.sendNow, WAIT_MS);
    else this.sendSoon();
  }
}

export function* inBatches<Item>(items: Iterable<Item>): Generator<Item[]> {
  let batch: Item[] = [];
  let bytes = 0;
  for (const item of items) {
    const size = sizeOf(item);
    if (batch.length === BATCH_ITEMS || (batch.length > 0 && bytes + size > BATCH_BYTES)) {
      yield batch;
      [batch, bytes] = [[], 0];
    }
    batch.push(item);
    bytes += size;
  }
  if (batch.length > 0) yield batch;
}

/** About the bytes of a plain value in JSON. Infinite if it is nested too deeply. */
export function sizeOf(value: unknown, depth = 0): number {
  if (typeof value === 'string') return /[^ -~]/.test(value) ? Buffer.byteLength(JSON.stringify(value)) : value.length + 3;
  if (typeof value !== 'object' || value === null) return 6;
  if (ArrayBuffer.isView(value)) return value.byteLength;
  if (depth === DEPTH_MAX) return Infinity;
  let size = 2;
  if (Array.isArray(value)) for (const item of value) size += sizeOf(item, depth + 1);
  else for (const key in value) size += key.length + 3 + sizeOf((value as Record<string, unknown>)[key], depth + 1);
  return size;
}
