// Whether a returning client is the same person. A client keeps its private id when the page sets another `auth`. Pure.

import crypto from 'node:crypto';
import type { Auth, Socket } from '../socket-io.js';

/** 96 bits. */
const DIGEST_CHARS = 16;

/** Digests, because both can contain secrets. */
export interface Login {
  auth: string;
  /** What the middleware has stored on the new socket, if anything. */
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
    return fields.length === 0 ? undefined : digestOfFields(fields);
  };
}

/** What JSON cannot express is equal to nothing. */
function digestOfFields(fields: [string, unknown][]): string {
  try {
    return sha256(JSON.stringify(fields.sort(([a], [b]) => (a < b ? -1 : 1)))).slice(0, DIGEST_CHARS);
  } catch {
    return crypto.randomUUID();
  }
}

/** `hash` is several times as fast, but needs Node.js 20.12. */
function sha256(text: string): string {
  return crypto.hash?.('sha256', text, 'base64url') ?? crypto.createHash('sha256').update(text).digest('base64url');
}
