// What the features work on, drawn from a seed, so that nothing can be tuned to one input.

import { createHash } from 'node:crypto';
import { randomFrom } from '../../../client/node/test/lib/random.mjs';

export class Inputs {
  /** A whole number below the limit. */
  below;

  constructor(seed) {
    this.below = randomFrom(seed);
  }

  /** A size within a tenth of the usual one. */
  near(usual) {
    return Math.round((usual * (900 + this.below(201))) / 1_000);
  }

  /** Bytes that cannot be compressed. */
  bytes(length) {
    return createHash('shake128', { outputLength: length }).update(String(this.below(2 ** 31))).digest();
  }

  text(length) {
    return this.bytes(length).toString('base64url').slice(0, length);
  }

  /** The name of a key, a channel or a room. */
  name() {
    return this.text(12 + this.below(24));
  }

  /** They all differ. */
  names(count) {
    return Array.from({ length: count }, (_, index) => `${this.name()}:${index}`);
  }
}
