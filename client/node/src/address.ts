import type net from 'node:net';
import { isIP } from 'node:net';
import type { ConnectionOptions } from 'node:tls';
import { CarillonError } from './error.js';
import type { Settings } from './options.js';

/** A configured address. A host name can resolve to several servers. */
export interface Address {
  host: string;
  port: number;
  /** Path of a Unix socket, instead of host and port. */
  path?: string;
  username?: string;
  password?: string;
  tls?: ConnectionOptions;
  /** Connects through the node in this process, instead of host and port. */
  inside?: Inside;
}

/** A connection through the node in this process. */
export interface Inside {
  name: string;
  open: () => Socket;
  /** Whether to try it after all other addresses. */
  isLast?: boolean;
}

/** The used part of a socket. */
export type Socket = Pick<net.Socket, 'cork' | 'destroy' | 'on' | 'uncork' | 'write' | 'writableNeedDrain'>;

const PORT = 6379;

/** The name of an address in errors and in `server`. */
export function nameOf({ host, port, path, inside }: Address): string {
  return inside?.name ?? path ?? (host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`);
}

/** Parses `host`, `host:port`, `redis://user:password@host:port`, `rediss://…` (TLS) and `unix:///path`; several as a list or separated by commas. */
export function parseAddresses(servers: string | readonly string[], settings: Settings): Address[] {
  const texts = (typeof servers === 'string' ? servers.split(',') : [...servers]).map((text) => text.trim());
  const addresses = texts.filter((text) => text !== '').map((text) => parseAddress(text, settings));
  if (addresses.length === 0) throw new CarillonError('INVALID', 'no server was given; connect("localhost:6379") names one');
  return addresses;
}

function parseAddress(text: string, settings: Settings): Address {
  const { username, password } = settings;
  const credentials = { ...(username !== undefined && { username }), ...(password !== undefined && { password }) };
  const path = /^(?:unix:\/\/)?(\/.*)$/.exec(text)?.[1];
  if (path) return { host: '', port: 0, path, ...credentials };

  const scheme = /^[a-z]+:\/\//.exec(text)?.[0];
  let url: URL;
  try {
    if (scheme && scheme !== 'redis://' && scheme !== 'rediss://') throw new Error('unknown scheme');
    url = new URL(scheme ? text : `redis://${text}`);
  } catch {
    throw invalid(text);
  }
  const host = url.hostname.replace(/^\[(.*)\]$/, '$1');
  if (host === '') throw invalid(text);
  const address: Address = { host, port: url.port === '' ? PORT : Number(url.port), ...credentials };
  if (url.username) address.username = decodeURIComponent(url.username);
  if (url.password) address.password = decodeURIComponent(url.password);
  if (settings.tls || scheme === 'rediss://') {
    const own = typeof settings.tls === 'object' ? settings.tls : {};
    // The certificate contains the host name, not the resolved address. TLS does not allow an IP address as server name.
    address.tls = { ...(isIP(host) === 0 && { servername: host }), ...own };
  }
  return address;
}

function invalid(text: string): CarillonError {
  const shown = text.replace(/\/\/.*@/, '//…@');
  return new CarillonError(
    'INVALID',
    `'${shown}' is not a valid address; use host:port, redis://host:port, rediss://host:port or unix:///path`,
  );
}
