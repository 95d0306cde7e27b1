// Whether a returning client is the same person. A browser keeps its private id when somebody else logs in. Pure.

import { hash } from 'node:crypto';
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
  /** All that the middleware has stored, if that names a user. Without `identify`, it must be the same after a change of `auth`. */
  identity?: string;
  /** `identify` has failed, so this can be anybody: a session on the server can change its user and keep its cookie. */
  hasFailed?: true;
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

/** Whether the middleware or `identify` has said something about the user. */
export function isNamed({ cookies, user, hint, identity }: Login): boolean {
  return (cookies === undefined ? identity : (user ?? hint)) !== undefined;
}

export function hasSameCredentials(before: Login, now: Login): boolean {
  return before.auth === now.auth && (before.cookies ?? now.cookies) === now.cookies;
}

/** `isTold`: the ids are from the application's `identify`, and not from the default. */
export function isSamePerson(before: Login, now: Login, isTold: boolean): boolean {
  const hasSameAuth = before.auth === now.auth;
  const hasSameFields = before.identity !== undefined && before.identity === now.identity;
  // In a session of 0.3.0, the same token counts for more than a field that has changed. A login by cookie has an empty `auth`.
  if (before.cookies === undefined) return hasSameFields || (hasSameAuth && (!isNamed(before) || (now.auth !== '' && isNamed(now))));
  if (before.hasFailed || now.hasFailed || before.user !== now.user || before.hint !== now.hint) return false;
  if (isTold) return now.user !== undefined || hasSameCredentials(before, now);
  // The same name can be that of another person at another tenant. Cookies are left out, because many change without a login.
  return hasSameAuth || hasSameFields;
}

/** What JSON cannot express is equal to nothing. */
function digestOfFields(fields: [string, unknown][], replacer?: typeof requirePlain): string {
  fields.sort(([a], [b]) => (a < b ? -1 : 1));
  return fields.length === 0 ? '' : (digestOf(fields, replacer) ?? crypto.randomUUID());
}

function digestOf(value: unknown, replacer?: typeof requirePlain): string | undefined {
  try {
    const text = JSON.stringify(typeof value === 'bigint' ? `${value}` : value, replacer);
    return hash('sha256', text, 'base64url').slice(0, DIGEST_CHARS);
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
