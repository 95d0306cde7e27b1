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
  database?: number;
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
export type Socket = Pick<net.Socket, 'cork' | 'destroy' | 'on' | 'uncork' | 'write' | 'writableNeedDrain'> & { end?(): void };

const PORT = 6379;
const SCHEME = /^[a-z]+:\/\//i;
const FORMS = 'use host:port, redis://host:port, rediss://host:port or unix:///path';
const ESCAPES = 'in a password, write / ? # as %2F %3F %23';
/** Parameters with which ioredis would use other keys or another server. Those that only tune ioredis are ignored. */
const UNSUPPORTED = ['keyPrefix', 'path', 'port', 'sentinels'];

/** The name of an address in errors and in `server`. */
export function nameOf({ host, port, path, inside }: Address): string {
  return inside?.name ?? path ?? (host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`);
}

/**
 * Parses `host`, `host:port`, `redis://user:password@host:port/database`, `rediss://…` (TLS) and `unix:///path`; several as a list or
 * separated by commas. A database applies to all: a failover must not change the keys.
 */
export function parseAddresses(servers: string | readonly string[], settings: Settings, db?: number): Address[] {
  const texts: unknown[] = typeof servers === 'string' ? split(servers) : Array.from(servers ?? []);
  if (!texts.every((text) => typeof text === 'string'))
    throw new CarillonError('INVALID', 'an address in the list is not a string; check that its variable is set');
  const addresses = texts.filter((text) => text.trim() !== '').map((text) => parseAddress(text.trim(), settings));
  if (addresses.length === 0)
    throw new CarillonError('INVALID', 'no server was given; pass a string such as "localhost:6379", and check that its variable is set');
  const [database, other] = new Set([db, ...addresses.map((address) => address.database)].filter((number) => number !== undefined));
  if (other !== undefined) throw new CarillonError('INVALID', `the databases ${database} and ${other} were both given; use only one`);
  return addresses.map((address) => ({ ...address, database }));
}

/** Splits at commas, except at those in a password. */
function split(list: string): string[] {
  return list.split(/,\s*(?=[a-z]+:\/\/)/i).flatMap((text) => {
    if (!text.includes('//') && text.split(',').every((one) => /:.*@/.test(one))) return text.split(',');
    const head = beforeLoginParameters(text);
    const comma = head.indexOf(',', head.lastIndexOf('@'));
    return comma < 0 ? [text] : [text.slice(0, comma), ...split(text.slice(comma + 1))];
  });
}

/** The values of these parameters can contain `@` and commas. */
function beforeLoginParameters(text: string): string {
  return text.replace(/[?&](username|password)=.*/s, '');
}

function parseAddress(text: string, settings: Settings): Address {
  const [, path, query] = /^(?:unix:\/\/|(?!\/\/))(\/[^?]*)(.*)$/.exec(text) ?? [];
  if (path) return { host: '', port: 0, path, ...parseParameters(text, new URLSearchParams(query), settings) };

  const url = parseUrl(text);
  const host = url.hostname.replace(/^\[(.*)\]$/, '$1');
  // As in ioredis, the other parts of the URL override its parameters.
  const parameters = new URLSearchParams(url.search);
  if (url.pathname.length > 1) parameters.set('db', url.pathname.slice(1));
  try {
    if (url.username || url.password) parameters.set('username', decodeURIComponent(url.username));
    if (url.password) parameters.set('password', decodeURIComponent(url.password));
  } catch {
    throw invalid(text, 'write a % in the user or password as %25');
  }
  const address: Address = { host, port: url.port === '' ? PORT : Number(url.port), ...parseParameters(text, parameters, settings) };
  if (settings.tls || url.protocol === 'rediss:') {
    const own = typeof settings.tls === 'object' ? settings.tls : {};
    // The certificate contains the host name, not the resolved address. TLS does not allow an IP address as server name.
    address.tls = { ...(isIP(host) === 0 && { servername: host }), ...own };
  } else if ((parameters.get('tls') || 'false') !== 'false') {
    throw invalid(text, 'use rediss:// instead of the parameter tls');
  }
  return address;
}

function parseUrl(text: string): URL {
  const scheme = SCHEME.exec(text)?.[0].replace(/^valkey/i, 'redis') ?? 'redis://';
  if (!/^rediss?:/i.test(scheme)) throw invalid(text, FORMS);
  const rest = /^\d+$/.test(text) ? `localhost:${text}` : text.replace(/^([a-z]+:)?\/\//i, '');
  // Otherwise a part of the password would become the host or the port, and appear in errors.
  if (/[/?#].*@/.test(beforeLoginParameters(rest))) throw invalid(text, ESCAPES);
  const url = URL.canParse(scheme + rest) ? new URL(scheme + rest) : undefined;
  if (!url?.hostname || url.hostname.includes('=')) throw invalid(text, `check the host and the port, and ${FORMS}`);
  return url;
}

function parseParameters(text: string, parameters: URLSearchParams, settings: Settings): Partial<Address> {
  const unsupported = UNSUPPORTED.find((name) => parameters.has(name));
  if (unsupported) throw invalid(text, `remove the parameter ${unsupported}, or give the URL to ioredis with the Connector`);
  const { username, password, db } = Object.fromEntries(parameters);
  return {
    username: username || settings.username,
    password: password || settings.password,
    // ioredis also takes other text for database 0.
    database: db ? Number.parseInt(db, 10) || 0 : undefined,
  };
}

function invalid(text: string, advice: string): CarillonError {
  const scheme = SCHEME.exec(text)?.[0] ?? '';
  // A mistake can move a password to any place.
  const shown = /[:@?=]/.test(text.slice(scheme.length)) ? `${scheme}…` : text;
  return new CarillonError('INVALID', `'${shown}' is not a valid address; ${advice}`);
}
