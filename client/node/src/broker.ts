// A node of Carillon inside this process.

import { EventEmitter } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { type Address, type Socket, parseAddresses } from './address.js';
import { type Api, type Carillon, open } from './carillon.js';
import { CarillonError, textOf } from './error.js';
import type { IoredisClient } from './ioredis.js';
import { type NativeNode, type NativePipe, type NativeSetting, native } from './native.js';
import type { NodeRedisClient } from './node-redis.js';
import { type Options, settingsOf } from './options.js';
import type { BrokerSettings } from './settings.js';

const OWN_DEFAULTS: BrokerSettings = { logLevel: 'warn' };
/** An instance that was killed returns as a new node. */
const EPHEMERAL_DEFAULTS: BrokerSettings = { ephemeral: true, deadAfterS: 30 };
/** When most instances are killed together, the next ones begin anew: a counter would restart, and a lock would get a second holder. */
const KEYS_NEED_A_FOLDER =
  'this node has only a temporary folder, so keys would vanish with its cluster; give Broker.start a dataDir, or ephemeral: true to accept that';

/** After this many reads of up to 256 KiB, the rest of the application runs. */
const READS_AT_ONCE = 8;

/** How long a closing node waits for the last replies to its clients. */
const CLIENTS_CLOSE_MS_MAX = 2_000;

/** Options of a client of the node in this process. */
export interface ClientOptions extends Options {
  /** Addresses of further brokers, as for `connect`. Other nodes of the same cluster are found without it. A database also applies to this node. */
  others?: string | readonly string[];
}

/** The node's state. The documentation of `/status` describes the other fields. */
export interface BrokerStatus {
  name: string;
  version: string;
  condition: 'joining' | 'entering' | 'serving' | 'draining';
  /** Why the node does not accept clients yet. */
  reason?: string | null;
  in_view: boolean;
  /** Connected clients. */
  clients: number;
  [field: string]: unknown;
}

/**
 * A node of Carillon inside this process. The instances of an application form a cluster and need no separate broker:
 *
 *     const broker = await Broker.start({ name, peerAddr, peers, clusterSecretFile });
 *     const carillon = broker.client();
 *     const io = new Server({ adapter: createAdapter(carillon.pub, carillon.sub) });
 */
export class Broker {
  /** Resolves when the node has ended. Rejects with the reason if an error ended it. */
  readonly ended: Promise<void>;
  readonly #node: NativeNode;
  /** Undefined for a port that the program has not asked for. */
  readonly #clientAddr: string | null | undefined;
  readonly #adminAddr: string | undefined;
  /** Open clients without further addresses. */
  readonly #clients = new Set<IoredisClient | NodeRedisClient>();

  private constructor(node: NativeNode, settings: BrokerSettings, folder: string | undefined) {
    this.#node = node;
    this.#clientAddr = node.clientAddr() ?? (settings.tlsOnly ? null : undefined);
    this.#adminAddr = settings.adminAddr === undefined ? undefined : node.adminAddr();
    this.ended = node.ended().then(
      () => removed(folder),
      async (error: unknown) => {
        await removed(folder);
        throw failed(error);
      },
    );
    const disconnect = () => {
      for (const client of this.#clients) void client.disconnect();
    };
    this.ended.then(disconnect, (error: CarillonError) => {
      for (const client of this.#clients) client.report(error);
      disconnect();
    });
  }

  /**
   * Starts a node. It listens only on the addresses in the settings, which are bound when this returns. A member of a cluster accepts
   * clients when it is `ready`.
   *
   * Without `dataDir` the node uses a temporary folder until it ends, and is `ephemeral`. It then refuses changes of keys, unless
   * you set `ephemeral: true` yourself.
   */
  static async start(settings: BrokerSettings = {}): Promise<Broker> {
    const folder = settings.dataDir === undefined ? await mkdtemp(path.join(tmpdir(), 'carillon-')) : undefined;
    const ephemeral = folder !== undefined && { ...EPHEMERAL_DEFAULTS, dataDir: path.join(folder, 'data') };
    const ban = folder !== undefined && settings.ephemeral !== true ? KEYS_NEED_A_FOLDER : undefined;
    const all = { ...OWN_DEFAULTS, ...ephemeral, ...settings };
    try {
      return new Broker(await native().start(nativeSettings(all), ban), all, folder);
    } catch (error) {
      await removed(folder);
      throw error instanceof CarillonError ? error : failed(error);
    }
  }

  /** The address for clients of other programs, as `host:port`. Null if only TLS is allowed. Needs the setting `clientAddr`. */
  get clientAddr(): string | null {
    if (this.#clientAddr !== undefined) return this.#clientAddr;
    throw notAskedFor("port for other programs; start it with clientAddr: '127.0.0.1:0' and a passwordFile");
  }

  /** The address of the admin port: metrics, status and probes. Needs the setting `adminAddr`. */
  get adminAddr(): string {
    if (this.#adminAddr !== undefined) return this.#adminAddr;
    throw notAskedFor("admin port; start it with adminAddr: '127.0.0.1:0'");
  }

  /** Why the node does not accept clients now; null if it does. */
  get whyNotReady(): string | null {
    return this.#node.whyNotReady();
  }

  /** Waits until the node accepts clients. In a cluster this takes until enough nodes have started. */
  async ready(): Promise<void> {
    await this.#node.ready().catch((error: unknown) => {
      throw failed(error);
    });
  }

  /** Numbers above 2⁵³, such as `incarnation`, are strings, because JSON cannot express a BigInt. */
  async status(): Promise<BrokerStatus> {
    const text = JSON.stringify(await this.#node.status(), (_name, value: unknown) => (typeof value === 'bigint' ? `${value}` : value));
    return JSON.parse(text) as BrokerStatus;
  }

  /**
   * Returns a client of this node, like `connect`, but without a socket. It has all permissions. While this node is not in the cluster,
   * another node serves the client. Without `others`, the client is closed when this node ends.
   */
  client(options: ClientOptions & { api: 'node-redis' }): Carillon<NodeRedisClient>;
  client(options?: ClientOptions & { api?: 'ioredis' }): Carillon<IoredisClient>;
  client({ api = 'ioredis', others, ...options }: ClientOptions & { api?: Api } = {}) {
    const settings = settingsOf(options);
    const through = (name: string, isLast: boolean): Address => {
      return { host: '', port: 0, inside: { name, isLast, open: () => new PipeSocket(this.#node, isLast) as unknown as Socket } };
    };
    const inside = [through('the broker in this process', false), through('another node, through the broker in this process', true)];
    if (others !== undefined) {
      const outside = parseAddresses(others, settings);
      for (const address of inside) address.database = outside[0]!.database;
      return open([...inside, ...outside], settings, api);
    }
    const carillon = open(inside, settings, api);
    for (const client of [carillon.pub, carillon.sub]) {
      this.#clients.add(client);
      client.once('end', () => this.#clients.delete(client));
    }
    return carillon;
  }

  /** Stops the node gracefully, like SIGTERM: it leaves the cluster, and its clients get the replies to their last commands. */
  async close(): Promise<void> {
    // Clients are closed first. Otherwise they would report that they cannot reconnect.
    const closed = Promise.allSettled([...this.#clients].map((client) => client.quit()));
    await Promise.race([closed, pause(CLIENTS_CLOSE_MS_MAX, undefined, { ref: false })]);
    this.#node.stop();
    await this.ended;
  }
}

/** A connection to the node, with the interface of a socket. */
class PipeSocket extends EventEmitter {
  writableNeedDrain = false;
  readonly #pipe: NativePipe;

  constructor(node: NativeNode, isElsewhere: boolean) {
    super();
    try {
      this.#pipe = node.connect(isElsewhere, () => this.#wake());
    } catch (error) {
      throw failed(error);
    }
    // After a read without a result, the node calls `#wake` when there is data.
    this.#pipe.read();
  }

  write(bytes: Uint8Array): void {
    if (!this.#pipe.write(bytes)) this.writableNeedDrain = true;
  }

  /** Not needed: a write makes no system call. */
  cork(): void {}

  uncork(): void {}

  destroy(): void {
    this.#pipe.close();
  }

  #wake(): void {
    try {
      if (this.writableNeedDrain && this.#pipe.flush()) {
        this.writableNeedDrain = false;
        this.emit('drain');
      }
      for (let reads = 0; ; reads += 1) {
        if (reads === READS_AT_ONCE) {
          setImmediate(() => this.#wake());
          return;
        }
        const bytes = this.#pipe.read();
        if (bytes === null) return;
        if (bytes.length === 0) {
          const reason = this.#pipe.reason();
          this.emit('error', new Error(`the node closed the connection${reason === null ? '' : ` (${reason})`}`));
          return;
        }
        this.emit('data', bytes);
      }
    } catch (error) {
      // An exception of the application's code must not reach the node. It becomes an uncaught exception, as with a socket.
      process.nextTick(() => {
        throw error;
      });
    }
  }
}

/** Converts names: `leaseMs` is the setting `lease-ms`. */
function nativeSettings(settings: BrokerSettings): NativeSetting[] {
  const given = Object.entries(settings).filter(([, value]) => value !== undefined) as [
    string,
    boolean | number | string | readonly string[] | Uint8Array,
  ][];
  return given.map(([name, value]) => ({
    name: name.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`),
    value: value instanceof Uint8Array ? Buffer.from(value) : typeof value === 'object' ? [...value] : String(value),
  }));
}

function notAskedFor(port: string): CarillonError {
  return new CarillonError('INVALID', `this node has no ${port}`);
}

/** Converts an error of the node, which mentions settings by their flags. */
function failed(error: unknown): CarillonError {
  const text = textOf(error).replace(/--([a-z]+(?:-[a-z]+)*)/g, (_, flag: string) =>
    flag.replace(/-([a-z])/g, (_, letter: string) => letter.toUpperCase()),
  );
  return new CarillonError('INVALID', text);
}

async function removed(folder: string | undefined): Promise<void> {
  if (folder !== undefined) await rm(folder, { recursive: true, force: true });
}
