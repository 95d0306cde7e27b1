// Chooses a server. It tries servers that have failed last, and starts the next attempt before a slow one has ended.

import { lookup } from 'node:dns/promises';
import { setTimeout as pause } from 'node:timers/promises';
import { type Address, nameOf } from './address.js';
import { Connection } from './connection.js';
import { CarillonError, textOf } from './error.js';
import type { Settings } from './options.js';

/** After this time without a result, the next server is tried in parallel. A dead host does not respond at all. */
const STAGGER_MS = 250;
/** One address can lead to several servers, so silent ones are tried again meanwhile. Each further attempt lasts this long. */
const REPETITION_MS = 1000;
/** Maximum number of servers in one round. A name can resolve to any number. */
const CANDIDATES_MAX = 64;

export class Dialer {
  readonly #addresses: readonly Address[];
  readonly #settings: Settings;
  /** A node in this process needs no network, so its clients stay there. */
  readonly #seeksHome: boolean;
  /** Servers that have failed since their last success, in the order of their failures. */
  readonly #failures = new Set<string>();
  /** The last addresses of each name, for use while DNS fails. */
  readonly #resolved = new Map<Address, Address[]>();
  /** Lookups without a result. They cannot be cancelled, and the application's own wait behind them: so each name has only one. */
  readonly #lookups = new Map<Address, Promise<void>>();
  /** The last connection that the client has used. */
  previous: Connection | undefined;
  /** Number of servers in the last round. */
  servers = 1;

  constructor(addresses: readonly Address[], settings: Settings) {
    this.#addresses = addresses;
    this.#settings = settings;
    this.#seeksHome = !addresses.some((address) => address.inside);
  }

  /** Connects to one of the servers. Rejects if none can be reached. Without `looksUp`, names keep their last addresses. */
  async connect(closed: AbortSignal, looksUp = true): Promise<Connection> {
    const { candidates, errors } = await this.#candidates(looksUp);
    const stop = new AbortController();
    const signal = AbortSignal.any([closed, stop.signal]);
    /** The first attempts without a result. */
    const attempts = new Map<Address, Promise<Connection | undefined>>();
    const repetitions: Promise<Connection>[] = [];
    let chosen: Connection | undefined;
    try {
      while (!closed.aborted) {
        const next = candidates.shift();
        if (next) {
          const attempt = Connection.open(next, this.#settings, signal, this.#seeksHome).catch((error: unknown) => {
            this.failed(nameOf(next));
            errors.push(textOf(error));
            attempts.delete(next);
            return undefined;
          });
          attempts.set(next, attempt);
        }
        if (attempts.size === 0) throw new CarillonError('UNREACHABLE', errors.join('; ') || 'no server was found');
        const stagger = pause(STAGGER_MS, 'silent' as const, { signal }).catch(() => undefined);
        const result = await Promise.race([...attempts.values(), ...repetitions, stagger]);
        if (result === 'silent' && candidates.length === 0) {
          const silent = [...attempts.keys()].filter((address) => !address.inside);
          const address = silent[repetitions.length % silent.length];
          if (address) repetitions.push(this.#repeat(address, signal));
        }
        if (!(result instanceof Connection)) continue;
        this.#failures.delete(result.server);
        chosen = result;
        return result;
      }
      throw new CarillonError('CLOSED', 'the client was closed');
    } finally {
      stop.abort();
      // Another attempt may succeed at the same time.
      for (const attempt of [...attempts.values(), ...repetitions])
        void attempt.then((other) => other !== chosen && other?.close(new CarillonError('CLOSED', 'another server was faster')));
    }
  }

  /** Never settles if it fails: only the first attempt at an address counts as a failure. */
  #repeat(address: Address, signal: AbortSignal): Promise<Connection> {
    const settings = { ...this.#settings, connectMsMax: Math.min(REPETITION_MS, this.#settings.connectMsMax) };
    return new Promise((resolve) => void Connection.open(address, settings, signal, this.#seeksHome).then(resolve, () => {}));
  }

  /**
   * Records a failure. All other servers then come first; otherwise a client that looks for missed messages could ask the same server
   * repeatedly.
   */
  failed(server: string): void {
    this.#failures.delete(server);
    this.#failures.add(server);
  }

  /** A late answer serves the next round. */
  #lookUp(address: Address): Promise<void> {
    const done = lookup(address.host, { all: true })
      .then((all) => all.map(({ address: host }) => ({ ...address, host })))
      .then((addresses) => void this.#resolved.set(address, addresses))
      .finally(() => this.#lookups.delete(address));
    this.#lookups.set(address, done);
    return done;
  }

  /** Servers in the order in which to try them. */
  async #candidates(looksUp: boolean): Promise<{ candidates: Address[]; errors: string[] }> {
    const errors: string[] = [];
    const resolve = async (address: Address) => {
      if (address.path !== undefined || address.inside) return [address];
      if (!looksUp) return this.#resolved.get(address) ?? [];
      try {
        // A DNS server can have died with a silent host. Otherwise the name may have moved, and its answer is worth the wait.
        const waitMs = this.previous?.mayBeDead && this.#resolved.has(address) ? STAGGER_MS : this.#settings.connectMsMax;
        const late = pause(waitMs, undefined, { ref: false }).then(() => Promise.reject(new Error('no answer')));
        await Promise.race([this.#lookups.get(address) ?? this.#lookUp(address), late]);
      } catch (error) {
        errors.push(`cannot resolve ${address.host}: ${textOf(error)}`);
      }
      return this.#resolved.get(address) ?? [];
    };
    const resolved = await Promise.all(this.#addresses.map(resolve));
    const failures = [...this.#failures];
    // Servers without a failure come first, in random order, except that those with `isLast` follow the others.
    const order = (address: Address) => failures.indexOf(nameOf(address)) + (Math.random() + Number(address.inside?.isLast ?? false)) / 2;
    const candidates = resolved.flat().map((address) => ({ address, order: order(address) }));
    candidates.sort((one, other) => one.order - other.order);
    const chosen = candidates.slice(0, CANDIDATES_MAX).map(({ address }) => address);
    const known = new Set(chosen.map(nameOf));
    for (const server of failures) if (!known.has(server)) this.#failures.delete(server);
    this.servers = Math.max(1, chosen.length);
    return { candidates: chosen, errors };
  }
}

/** The pause after a number of failures: exponential, with jitter from 50 to 100 %, so that clients reconnect at different times. */
export function backoffMs(failures: number, { backoffMsMin, backoffMsMax }: Settings): number {
  const whole = Math.min(backoffMsMin * 2 ** Math.min(failures - 1, 16), backoffMsMax);
  return failures === 0 ? 0 : whole * (0.5 + Math.random() / 2);
}
