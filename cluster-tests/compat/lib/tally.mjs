// Judges the numbered messages that one receiver has got from one sender.

export class Tally {
  /** The numbers that have arrived. */
  seen = new Set();
  highest = 0;
  /** The numbers that arrived again. */
  doubled = [];
  /** The numbers that arrived after a higher one. */
  reordered = [];

  constructor(numbers = []) {
    for (const number of numbers) this.add(number);
  }

  add(number) {
    if (this.seen.has(number)) this.doubled.push(number);
    else if (number < this.highest) this.reordered.push(number);
    this.seen.add(number);
    this.highest = Math.max(this.highest, number);
  }

  /** The numbers from `first` to `last` that have not arrived. */
  missing(first, last) {
    const missing = [];
    for (let number = first; number <= last; number += 1) if (!this.seen.has(number)) missing.push(number);
    return missing;
  }
}
