// Whether a returning client is the same person. A browser keeps its private id when somebody else logs in. Pure.

import crypto from 'node:crypto';
import type { Socket } from '../socket-io.js';

/** 96 bits. */
const DIGEST_CHARS = 16;
/** Where the user is without the option `identify`: in `socket.data`, or on the socket. */
const USER_FIELDS = ['user', 'userId', 'username'];

type Fields = Record<string, unknown>;

/** Digests, because all of this can be secret. */
export interface Login {
  auth: string;
  /** Absent in a session of 0.3.0. */
  cookies?: string;
  /** The user's id. */
  user?: string;
  /** In place of `user`, if JSON may hide a part of the id: a Map, or a class with private fields, can look the same for all users. */
  hint?: string;
  /** What 0.3.0 compares after a change of `auth`: all that the middleware has stored. */
  identity?: string;
}

/** What is known before the middleware. */
export function loginOf({ auth, headers }: Socket['handshake']): Login {
  return {
    auth: digestOfFields(Object.entries(auth).filter(([name]) => name !== 'offset')),
    cookies: headers.cookie ? digestOf(headers.cookie) : '',
  };
}

export function withUser({ auth, cookies, identity }: Login, id: unknown): Login {
  if (id === undefined || id === null) return { auth, cookies, identity };
  const user = digestOf(id, requirePlain);
  return { auth, cookies, identity, user, hint: user ? undefined : digestOf(id) };
}

/** The default of `identify`. */
export function userInFields(socket: Socket): unknown {
  const values = [socket.data ?? {}, socket].flatMap((holder) => USER_FIELDS.map((name) => (holder as Fields)[name] ?? undefined));
  const found = values.filter((value) => value !== undefined);
  return found.length > 1 ? found : found[0];
}

/** `usual` are the properties of a new socket. */
export function identityOf(socket: Socket, usual: ReadonlySet<string>): string | undefined {
  if (userInFields(socket) === undefined) return undefined;
  const added = Object.entries(socket).filter(([name, value]) => !usual.has(name) && !name.startsWith('_') && typeof value !== 'function');
  const fields = [...Object.entries(socket.data ?? {}), ...added].filter(([, value]) => value !== undefined);
  return digestOfFields(fields, requirePlain);
}

/** Without an id, only the same credentials continue a session. Many cookies change for other reasons than a login, so they can be left out. */
export function isSamePerson(before: Login, now: Login, comparesCookies: boolean): boolean {
  if (before.cookies === undefined) return before.auth === now.auth || (before.identity !== undefined && before.identity === now.identity);
  if (before.user !== now.user || before.hint !== now.hint) return false;
  return now.user !== undefined || (before.auth === now.auth && (!comparesCookies || before.cookies === now.cookies));
}

/** What JSON cannot express is equal to nothing. */
function digestOfFields(fields: [string, unknown][], replacer?: typeof requirePlain): string {
  fields.sort(([a], [b]) => (a < b ? -1 : 1));
  return fields.length === 0 ? '' : (digestOf(fields, replacer) ?? crypto.randomUUID());
}

function digestOf(value: unknown, replacer?: typeof requirePlain): string | undefined {
  try {
    return sha256(JSON.stringify(typeof value === 'bigint' ? `${value}` : value, replacer)).slice(0, DIGEST_CHARS);
  } catch {
    return undefined;
  }
}

export function isPlain(value: object): boolean {
  return [null, Object.prototype, Array.prototype].includes(Object.getPrototypeOf(value));
}

function requirePlain(_key: string, value: unknown): unknown {
  if (typeof value === 'object' && value !== null && !isPlain(value)) throw new TypeError('not a plain value');
  return value;
}

/** `hash` is several times as fast, but needs Node.js 20.12. */
function sha256(text: string): string {
  return crypto.hash?.('sha256', text, 'base64url') ?? crypto.createHash('sha256').update(text).digest('base64url');
}
