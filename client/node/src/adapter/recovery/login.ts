// Who owns a session. A browser keeps its private id when somebody else logs in, so that id says nothing about the person. Pure.

import { hash } from 'node:crypto';
import type { Auth, Socket } from '../socket-io.js';

/** 96 bits. */
const DIGEST_CHARS = 16;

export const NO_LOGINS = 'no-logins';

export type Identify = ((socket: Socket) => unknown) | typeof NO_LOGINS;

/** Digests, because ids and `auth` can be secret. */
export interface Login {
  /** The id from `identify`. */
  user?: string;
  /** Only without logins. A server of 0.4.0 without `identify` gives a session to anybody with the same `auth`. */
  auth?: string;
  /** Always empty. A server of 0.4.0 ignores `user` if this field is absent. */
  cookies?: string;
  /** Only from older servers: the session has an owner, but no id that can be compared. */
  hint?: string;
  identity?: string;
  hasFailed?: true;
}

/** Undefined for nobody. Throws if the result of `identify` is no id, without the value, which can be secret. */
export function loginOfUser(result: unknown): Login | undefined {
  // For ids such as those of MongoDB.
  const id = (result as { toJSON?(): unknown } | undefined)?.toJSON?.() ?? result;
  if (id === undefined || id === null || id === '') return undefined;
  // A larger number may be rounded to the id of another user.
  if (typeof id === 'string' || Number.isSafeInteger(id)) return { user: digestOf(id), cookies: '' };
  if (typeof id === 'bigint') return loginOfUser(`${id}`);
  throw new TypeError(`its result is ${typeof id === 'number' ? 'no safe integer' : `of the type ${typeof id}`}`);
}

/** For an application without logins. Undefined if JSON cannot express the client's `auth`. */
export function loginOfBrowser(auth: Auth): Login | undefined {
  const fields = Object.entries(auth).filter(([name]) => name !== 'offset');
  try {
    return { auth: fields.length === 0 ? '' : digestOf(fields.sort(([a], [b]) => (a < b ? -1 : 1))), cookies: '' };
  } catch {
    return undefined;
  }
}

export function isSameOwner(before: Login, now: Login | undefined): boolean {
  if (!now || before.user !== now.user) return false;
  return now.user !== undefined || (before.auth === now.auth && !(before.hint ?? before.identity ?? before.hasFailed));
}

function digestOf(value: unknown): string {
  return hash('sha256', JSON.stringify(value), 'base64url').slice(0, DIGEST_CHARS);
}
