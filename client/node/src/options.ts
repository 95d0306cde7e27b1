import type { ConnectionOptions } from 'node:tls';
import { CarillonError } from './error.js';

/** Options of `connect`. The defaults suit servers in the same network. */
export interface Options {
  /** The user. An address can contain its own: `redis://user:password@host`. */
  username?: string;
  password?: string;
  /** Enables TLS: `true`, or options of Node.js such as `ca`, `cert` and `key`. Addresses with `rediss://` always use TLS. */
  tls?: boolean | ConnectionOptions;
  /** The name of the client in `carillon clients` and CLIENT LIST. */
  name?: string;

  /**
   * What to do with a publish or another change if the connection breaks before its reply. The server may have executed it.
   *
   * - `repeat` (default): sends it again, and Carillon runs it once. A Redis gets it again if that is safe, as for PUBLISH and SET; commands
   *   such as INCR fail. Subscribers with this client receive a message once; those with another library can receive it twice.
   * - `repeat-all`: a Redis also gets every command again, as from ioredis. It can run twice there.
   * - `fail`: does not send it again. It runs once or not at all.
   */
  unanswered?: 'repeat' | 'repeat-all' | 'fail';

  /** Maximum size of all commands that wait for a server or a reply, in bytes. Above it, commands fail. Default: 64 MiB. */
  queueBytesMax?: number;
  /** Maximum time for which a command waits for a server, in milliseconds. Default: 900,000, about as long as TCP waits for a Redis. */
  queueMsMax?: number;
  /** Maximum number of commands without a reply. Further commands wait in the client, where they are safe. Default: 1,024. */
  inFlightMax?: number;

  /** Timeout for connecting to one server, in milliseconds. Default: 5,000. */
  connectMsMax?: number;
  /**
   * Silence after which the client closes a connection, in milliseconds. It sends a PING after half of it. BLOCK of XREAD extends it.
   * It leaves a node after two seconds, if another one answers. Default: 10,000.
   */
  silenceMsMax?: number;
  /**
   * Maximum lag behind the messages of the server, in milliseconds. Above it, the client skips messages and reports a gap. By default it
   * skips none: messages wait at the server, and if the server disconnects the client, it resumes.
   */
  lagMsMax?: number;
  /** First pause of the exponential backoff, in milliseconds. Default: 50. */
  backoffMsMin?: number;
  /** Longest pause of the backoff, in milliseconds. Default: 2,000. */
  backoffMsMax?: number;
  /** Maximum size of a message or reply in bytes, plus 128 for each element. Default: 65 MiB, above the largest payload of a node. */
  replyBytesMax?: number;
}

export type Settings = Required<Omit<Options, 'username' | 'password' | 'tls' | 'name'>> &
  Pick<Options, 'username' | 'password' | 'tls' | 'name'>;

/** The maximum for timers of Node.js. */
const NUMBER_MAX = 2 ** 31 - 1;
const MIB = 1024 * 1024;

const DEFAULTS = {
  unanswered: 'repeat',
  queueBytesMax: 64 * MIB,
  queueMsMax: 900_000,
  inFlightMax: 1024,
  connectMsMax: 5_000,
  silenceMsMax: 10_000,
  lagMsMax: NUMBER_MAX,
  backoffMsMin: 50,
  backoffMsMax: 2_000,
  replyBytesMax: 65 * MIB,
} as const;

/** Adds the defaults. Throws if an option is invalid. */
export function settingsOf(options: Options): Settings {
  const known = [...Object.keys(DEFAULTS), 'username', 'password', 'tls', 'name'];
  const given = Object.entries(options).filter(([, value]) => value !== undefined);
  for (const [name, value] of given) {
    if (!known.includes(name)) throw new CarillonError('INVALID', `unknown option '${name}'; the options are ${known.join(', ')}`);
    const isNumber = typeof DEFAULTS[name as keyof typeof DEFAULTS] === 'number';
    if (isNumber && !(Number.isInteger(value) && value >= 1 && value <= NUMBER_MAX)) {
      throw new CarillonError('INVALID', `the option ${name} is ${String(value)}; it must be a whole number from 1 to ${NUMBER_MAX}`);
    }
  }
  const settings: Settings = { ...DEFAULTS, ...Object.fromEntries(given) };
  if (!['repeat-all', 'repeat', 'fail'].includes(settings.unanswered)) {
    throw new CarillonError(
      'INVALID',
      `the option unanswered is '${String(settings.unanswered)}'; it must be 'repeat-all', 'repeat' or 'fail'`,
    );
  }
  return settings;
}
