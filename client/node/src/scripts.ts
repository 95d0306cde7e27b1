// The scripts that a client has used. ioredis sends each text once, and then relies on its digest.

import type { Word } from './resp.js';
import { commandOf } from './words.js';

/** Half of what a node stores, so that one client's move leaves room for the scripts of others. */
const SCRIPTS_MAX = 250;
const BYTES_MAX = 512 * 1024;

export class Scripts {
  /** In Latin-1, which keeps every byte. The least recently used one comes first. */
  readonly #texts = new Set<string>();
  #bytes = 0;

  get texts(): Buffer[] {
    return [...this.#texts].map((text) => Buffer.from(text, 'latin1'));
  }

  /** Records the script of a command, if it has one. */
  noteCommand(words: readonly Word[]): void {
    const command = commandOf(words);
    if (command === 'EVAL' || command === 'EVAL_RO') this.note(words[1]);
    else if (command === 'SCRIPT' && /^LOAD$/i.test(String(words[1]))) this.note(words[2]);
  }

  note(script: Word | undefined): void {
    if (script === undefined || script.length > BYTES_MAX) return;
    const text = Buffer.from(script).toString('latin1');
    if (!this.#texts.delete(text)) this.#bytes += text.length;
    this.#texts.add(text);
    for (const oldest of this.#texts) {
      if (this.#texts.size <= SCRIPTS_MAX && this.#bytes <= BYTES_MAX) break;
      this.#texts.delete(oldest);
      this.#bytes -= oldest.length;
    }
  }
}
