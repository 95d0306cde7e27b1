// Stands for your own login and database. Here, anybody can log in with any name.

import { createHmac, timingSafeEqual } from 'node:crypto';

const TOKEN_MS = 15 * 60_000;
const { SECRET } = process.env;
if (!SECRET) throw new Error('set SECRET, to the same value for all servers');

export function tokenOf(name, expiresAt = Date.now() + TOKEN_MS) {
  const claims = `${Buffer.from(name).toString('base64url')}.${expiresAt}`;
  return `${claims}.${createHmac('sha256', SECRET).update(claims).digest('base64url')}`;
}

/** The claims of a token, as `jwt.verify` returns them. Undefined if the token is forged or has expired. */
export function userOf(token) {
  if (typeof token !== 'string') return undefined;
  const [name, expiresAt] = token.split('.');
  const user = { name: Buffer.from(name, 'base64url').toString(), expiresAt: Number(expiresAt) };
  const given = Buffer.from(token);
  const right = Buffer.from(tokenOf(user.name, user.expiresAt));
  return given.length === right.length && timingSafeEqual(given, right) && user.expiresAt > Date.now() ? user : undefined;
}

export async function roomsOf(user) {
  return ['lobby', `user:${user.name}`];
}
