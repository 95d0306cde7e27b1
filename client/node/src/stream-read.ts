import type { Connection } from './connection.js';
import type { Word } from './resp.js';

/** The id of a stream's last entry, and the connection that reported it. */
interface End {
  id: Word;
  connection: Connection;
}

/**
 * An XREAD that waits at `$`, the end of a stream. On another connection `$` would be a later position, and the reader would skip entries.
 * So the client uses the last id after a reconnect. A node names that id, and a Redis is asked for it along with the command.
 */
export class StreamRead {
  readonly #words: readonly Word[];
  /** The streams with `$`, and the index of each `$` in the command. */
  readonly #streams: { key: Word; at: number; end?: End | undefined }[] = [];

  /** Undefined if the XREAD has no `$`. */
  static of(words: readonly Word[]): StreamRead | undefined {
    const read = new StreamRead(words);
    return read.#streams.length > 0 ? read : undefined;
  }

  private constructor(words: readonly Word[]) {
    this.#words = words;
    const first = words.findIndex((word) => /^STREAMS$/i.test(String(word))) + 1;
    const count = Math.floor((words.length - first) / 2);
    for (let at = first + count; at < words.length; at += 1) {
      if (String(words[at]) === '$') this.#streams.push({ key: words[at - count]!, at });
    }
  }

  /** Whether the command can be sent again without skipping entries. */
  get isRepeatable(): boolean {
    return this.#streams.every(({ end }) => end);
  }

  /** Takes the positions of the previous XREAD, which found no entry. The connection can also end between the two. */
  continueAfter(previous: StreamRead): void {
    const nameOf = (key: Word) => Buffer.from(key).toString('latin1');
    const ends = new Map(previous.#streams.map(({ key, end }) => [nameOf(key), end]));
    for (const stream of this.#streams) stream.end ??= ends.get(nameOf(stream.key));
  }

  /** A node has named the id of each stream of the command. */
  waitsAt(ids: string[], connection: Connection): void {
    for (const stream of this.#streams) {
      const id = ids.at(stream.at - this.#words.length);
      if (id !== undefined) stream.end = { id, connection };
    }
  }

  /** Asks for the ids that are unknown, and returns the command to send next on this connection. */
  prepare(connection: Connection): Word[] {
    const words = [...this.#words];
    for (const stream of this.#streams) {
      if (!stream.end && !connection.hasSession) {
        connection.send(['XREVRANGE', stream.key, '+', '-', 'COUNT', '1'], (entries) => {
          if (Array.isArray(entries)) stream.end = { id: Array.isArray(entries[0]) ? String(entries[0][0]) : '0-0', connection };
        });
      } else if (stream.end && stream.end.connection !== connection) {
        words[stream.at] = stream.end.id;
      }
    }
    return words;
  }
}
