// Whether a returning client is the same person. A client keeps its private id when the page sets another `auth`. Pure.

import crypto from 'node:crypto';
import type { Auth, Socket } from '../socket-io.js';

/** 96 bits. */
const DIGEST_CHARS = 16;
/** Without one of these, the middleware may have stored only what many users share, such as their language. */
const USER_FIELDS = new Set(['user', 'userId', 'username']);

/** Digests, because both can contain secrets. */
export interface Login {
  auth: string;
  /** What the middleware has stored on the new socket, if that names a user. */
  identity?: string;
}

export function digestOfAuth(auth: Auth): string {
  const fields = Object.entries(auth).filter(([name]) => name !== 'offset');
  return fields.length === 0 ? '' : digestOfFields(fields);
}

/** Called before the middleware. Afterwards, the result returns the identity: `socket.data`, and new properties such as `socket.user`. */
export function watchMiddleware(socket: Socket): () => string | undefined {
  const known = Object.keys(socket).length;
  return () => {
    const added = Object.entries(socket).filter(
      ([name, value], index) => index >= known && !name.startsWith('_') && typeof value !== 'function',
    );
    const fields = [...Object.entries(socket.data ?? {}), ...added].filter(([, value]) => value !== undefined);
    return fields.some(([name, value]) => USER_FIELDS.has(name) && value !== null) ? digestOfFields(fields, requirePlain) : undefined;
  };
}

/** What JSON cannot express is equal to nothing. */
function digestOfFields(fields: [string, unknown][], replacer?: typeof requirePlain): string {
  try {
    return sha256(
      JSON.stringify(
        fields.sort(([a], [b]) => (a < b ? -1 : 1)),
        replacer,
      ),
    ).slice(0, DIGEST_CHARS);
  } catch {
    return crypto.randomUUID();
  }
}

/** A Map, or an object with private fields, has the same JSON for all users. */
function requirePlain(_key: string, value: unknown): unknown {
  const prototype = typeof value === 'object' && value !== null ? Object.getPrototypeOf(value) : null;
  if (![null, Object.prototype, Array.prototype].includes(prototype)) throw new TypeError('not a plain value');
  return value;
}

/** `hash` is several times as fast, but needs Node.js 20.12. */
function sha256(text: string): string {
  return crypto.hash?.('sha256', text, 'base64url') ?? crypto.createHash('sha256').update(text).digest('base64url');
}
