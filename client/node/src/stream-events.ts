// The events that Socket.IO's Streams adapter writes with XADD.
//
// If a server without sessions has not answered an XADD, sending it again could store the event twice, and failing it could lose the
// event: the adapter does not retry.
// Its entries contain the id of their server, so the client can find out which of them are in the stream.

import type { Connection } from './connection.js';
import { type Reply, type Word, bytesOf, encode, listOf } from './resp.js';

/** Entries in one reply, as many as the adapter reads. */
const PAGE_ENTRIES = 100;
/** A search reads at most ten times the entries that the adapter keeps by default. */
const PAGES_MAX = 1_000;
/** As many streams as a node stores. The adapter uses one, or `streamCount`. */
const STREAMS_MAX = 10_000;

export interface StreamEvent {
  stream: string;
  fields: readonly Word[];
  /** The id of its entry, once it is known to be stored. */
  id?: Buffer;
}

export class StreamEvents {
  /** For each stream, the id of this client's last entry. Earlier entries can be equal to a new event. */
  readonly #lastIds = new Map<string, string>();

  /** The event of an XADD; undefined if the command is not from the adapter. */
  eventOf(words: readonly Word[]): StreamEvent | undefined {
    const fields = words.slice(words.findIndex((word, at) => at > 1 && String(word) === '*') + 1);
    if (!['uid', 'nsp', 'type'].every((name, at) => String(fields[2 * at]) === name)) return undefined;
    const stream = String(words[1]);
    if (!this.#lastIds.has(stream)) {
      if (this.#lastIds.size === STREAMS_MAX) return undefined;
      this.#lastIds.set(stream, '0-0');
    }
    return { stream, fields };
  }

  stored(event: StreamEvent, id: Buffer): void {
    event.id = id;
    this.#lastIds.set(event.stream, String(id));
  }

  /** Sets the id of each event that is in its stream. If a stream cannot be read, its events count as missing: a copy is better than a loss. */
  async find(events: readonly StreamEvent[], connection: Connection): Promise<void> {
    for (const stream of new Set(events.map((event) => event.stream))) {
      await this.#search(
        stream,
        events.filter((event) => event.stream === stream && !event.id),
        connection,
      ).catch(() => {});
    }
  }

  async #search(stream: string, events: StreamEvent[], connection: Connection): Promise<void> {
    const ask = (...words: Word[]) => new Promise<Reply>((resolve) => connection.send(words, resolve));
    const contentOf = (fields: readonly Word[]) => encode(fields).toString('latin1');
    const missing = new Map<string, StreamEvent[]>();
    for (const event of events) {
      const content = contentOf(event.fields);
      const equal = missing.get(content) ?? [];
      equal.push(event);
      missing.set(content, equal);
    }
    // This removes nothing. It is a change, so it waits for earlier changes that the leader has not committed yet.
    await ask('XTRIM', stream, 'MINID', '0');
    let after = this.#lastIds.get(stream);
    for (let page = 0; page < PAGES_MAX && events.some(({ id }) => !id); page += 1) {
      const entries = listOf(await ask('XRANGE', stream, `(${after}`, '+', 'COUNT', String(PAGE_ENTRIES)));
      for (const [id, fields] of entries.map(listOf)) {
        const event = missing.get(contentOf(listOf(fields).map(bytesOf)))?.shift();
        if (event) this.stored(event, bytesOf(id));
        after = String(id);
      }
      if (entries.length < PAGE_ENTRIES) return;
    }
  }
}
