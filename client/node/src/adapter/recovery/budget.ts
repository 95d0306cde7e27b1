// The memory for the archives of all namespaces of a server. The largest one gives way, so a busy namespace does not harm the others.

/** The part of itself that an archive frees at once. Each search for the largest one thus serves many events. */
const FREED = 1 / 16;

export interface Consumer {
  bytes: number;
  /** Returns the number of events that it has dropped. */
  shrinkTo(bytes: number): number;
}

export class Budget {
  readonly #bytesMax: number;
  readonly #consumers = new Set<Consumer>();
  readonly #evicted: (events: number) => void;
  #bytes = 0;

  constructor(bytesMax: number, evicted: (events: number) => void) {
    this.#evicted = evicted;
    this.#bytesMax = bytesMax;
  }

  change(consumer: Consumer, bytes: number): void {
    this.#bytes += bytes;
    consumer.bytes += bytes;
    this.#consumers[consumer.bytes > 0 ? 'add' : 'delete'](consumer);
  }

  enforce(): void {
    while (this.#bytes > this.#bytesMax) {
      const largest = [...this.#consumers].reduce((a, b) => (b.bytes > a.bytes ? b : a));
      this.#evicted(largest.shrinkTo(largest.bytes * (1 - FREED)));
    }
  }
}
