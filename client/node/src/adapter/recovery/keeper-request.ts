// A request that any keeper can answer. The next one is asked if one refuses or is silent. Pure.

import { type Refusal, isOfOneKeeper } from './protocol.js';

/** The next keeper is asked, too, if one has answered nothing for this time. */
const PATIENCE_MS = 200;
/** How long a slow keeper can still correct the refusal of another one. */
const CORRECTION_MS_MAX = 1_000;

type Take<Result> = (result: Result | Refusal) => void;

export class KeeperRequest<Result> {
  readonly #uids: readonly string[];
  readonly #ask: (uid: string, take: Take<Result>) => void;
  #finish: Take<Result> | undefined;
  readonly #refusals: Refusal[] = [];
  /** The keeper whose turn it is. Beyond the list when all have had theirs. */
  #index = -1;
  #silentMs = 0;

  /** `ask` must call back in any case, if only at a timeout. */
  constructor(uids: readonly string[], ask: (uid: string, take: Take<Result>) => void, finish: Take<Result>) {
    this.#uids = uids;
    this.#ask = ask;
    this.#finish = finish;
  }

  askNext(): void {
    if (this.#refusals.length === this.#uids.length) return this.#end(bestOf(this.#refusals));
    const uid = this.#uids[(this.#index += 1)];
    this.#silentMs = 0;
    if (uid) this.#ask(uid, (result) => this.#take(result));
  }

  /**
   * Lets time pass, and returns false if a keeper was too slow. One that is `heard`, with answers to other requests, gets more time,
   * because asking a second one would double the load.
   */
  wait(ms: number, heard: ReadonlySet<string>): boolean {
    const uid = this.#uids[this.#index];
    this.#silentMs = uid && heard.has(uid) ? 0 : this.#silentMs + ms;
    if (uid && this.#silentMs > PATIENCE_MS) this.askNext();
    else if (this.#refusals.length > 0 && this.#silentMs > CORRECTION_MS_MAX) this.#end(bestOf(this.#refusals));
    else return true;
    return false;
  }

  #take(result: Result | Refusal): void {
    if (!this.#finish) return;
    if (result !== 'later' && !isOfOneKeeper(result)) return this.#end(result);
    this.#refusals.push(result as Refusal);
    this.askNext();
  }

  #end(result: Result | Refusal): void {
    this.#finish?.(result);
    this.#finish = undefined;
  }
}

function bestOf(refusals: readonly Refusal[]): Refusal {
  if (refusals.length === 0 || refusals.includes('later')) return 'later';
  return refusals.find((refusal) => refusal !== 'unknown') ?? 'unknown';
}
