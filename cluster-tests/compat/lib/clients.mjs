// The client libraries, by the names of package.json's aliases: several major versions of one package side by side.
// To add one: pin it in package.json under an alias, and add a line here; every suite uses it.

import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';

const require = createRequire(import.meta.url);

const ioredis = { open: openIoredis, close: (client) => client.disconnect() };
const nodeRedis4 = { open: openNodeRedis, close: (client) => client.disconnect() };
const nodeRedis = { open: openNodeRedis, close: (client) => client.destroy() };

/**
 * `protocol` is the RESP version; `options` is what a user writes to get it (nothing where it is the default). Two clients use another
 * database than 0, like many URLs of applications.
 */
export const libraries = [
  { id: 'ioredis5', package: 'ioredis', protocol: 2, options: {}, module: 'ioredis', ...ioredis },
  { id: 'ioredis6', package: 'ioredis', protocol: 3, options: {}, module: 'ioredis6', ...ioredis },
  { id: 'ioredis6-resp2', package: 'ioredis', protocol: 2, options: { protocol: 2, db: 1 }, module: 'ioredis6', ...ioredis },
  { id: 'redis4', package: 'redis', protocol: 2, options: {}, module: 'redis4', ...nodeRedis4 },
  { id: 'redis5', package: 'redis', protocol: 2, options: {}, module: 'redis5', ...nodeRedis },
  { id: 'redis5-resp3', package: 'redis', protocol: 3, options: { RESP: 3 }, module: 'redis5', ...nodeRedis },
  { id: 'redis6', package: 'redis', protocol: 3, options: {}, module: 'redis6', ...nodeRedis },
  { id: 'redis6-resp2', package: 'redis', protocol: 2, options: { RESP: 2, database: 1 }, module: 'redis6', ...nodeRedis },
];

/** Carillon's own client is in this repository, and has to be built. The path leads there from this folder and from node_modules. */
const CARILLON = '../../../client/node';
const ownPairs = new WeakMap();
const ownBrokers = new WeakMap();
const ownClient = { open: openCarillon, close: (client) => client.disconnect() };

/** All clients of the matrix. */
export const clients = [
  ...libraries,
  { id: 'carillon', package: 'carillon', protocol: 3, options: {}, module: CARILLON, ...ownClient },
  { id: 'carillon-node-redis', package: 'carillon (node-redis)', protocol: 3, options: { api: 'node-redis' }, module: CARILLON, ...ownClient },
  { id: 'carillon-ioredis5', package: 'carillon/ioredis (ioredis 5)', protocol: 2, options: {}, module: CARILLON, library: 'ioredis', ...ioredis },
  { id: 'carillon-ioredis6', package: 'carillon/ioredis (ioredis 6)', protocol: 3, options: {}, module: CARILLON, library: 'ioredis6', ...ioredis },
];

/** Older versions, and the protocol that is not a client's default. ioredis 5 stays, for RESP2. */
const VARIANTS = ['ioredis6-resp2', 'redis4', 'redis5', 'redis5-resp3', 'redis6-resp2', 'carillon-ioredis5'];

/** The clients for the suites that take minutes. COMPAT_CLIENTS=main leaves out the variants. */
export const selectedClients = clients.filter(({ id }) => process.env.COMPAT_CLIENTS !== 'main' || !VARIANTS.includes(id));

/** Carillon's client of a node in its own process: see embedded.test.mjs. Its port is that of the node for other nodes. */
export const embedded = { id: 'carillon-embedded', package: 'carillon (broker inside)', protocol: 3, options: {}, module: CARILLON, open: openEmbedded, close: (client) => ownBrokers.get(client).close() };

/**
 * Clients that are configured for Redis Sentinel or Redis Cluster: not part of the matrix, see discovery.test.mjs. `finds` says
 * which port they need. The adapters do not support node-redis with Sentinel.
 */
const finding = ['ioredis5', 'ioredis6', 'redis4', 'redis5', 'redis6'].map((id) => libraries.find((client) => client.id === id));
export const discoveringClients = [
  ...finding.filter(({ package: name }) => name === 'ioredis').map((client) => discovering(client, 'sentinel', openIoredisSentinel)),
  ...finding.filter(({ id }) => id === 'redis5' || id === 'redis6').map((client) => discovering(client, 'sentinel', openNodeRedisSentinel)),
  ...finding.map((client) => discovering(client, 'cluster', client.package === 'ioredis' ? openIoredisCluster : openNodeRedisCluster)),
];

function discovering(client, finds, open) {
  return { ...client, id: `${client.id}-${finds}`, finds, open };
}

/** For socket.io-redis 6 only: not part of the matrix. */
const redis3 = { id: 'redis3', package: 'redis', protocol: 2, options: {}, module: 'redis3', open: openRedis3, close: (client) => client.end(false) };

export function clientById(id) {
  const client = [...clients, ...discoveringClients, redis3, embedded].find((candidate) => candidate.id === id);
  if (!client) throw new Error(`no client ${id}; there are: ${clients.map((candidate) => candidate.id).join(', ')}`);
  return client;
}

/** The installed version, not the one requested in package.json. */
export function installedVersion(module) {
  // Read as a file: not every package lets its package.json be imported.
  return JSON.parse(readFileSync(new URL(`../node_modules/${module}/package.json`, import.meta.url), 'utf8')).version;
}

/**
 * A publishing and a subscribing connection, both ready, created as in the adapter's documentation. Errors of a connection go to
 * `onError`: both families require a listener, or a lost connection ends the process.
 */
export async function openPair(client, port, onError) {
  const publisher = await client.open(client, port, onError);
  const subscriber = await client.open(client, port, onError, publisher);
  return { publisher, subscriber };
}

async function openIoredis({ module, library, options }, port, onError, original) {
  const { Redis } = require(library ?? module);
  const { Connector } = library ? require(`${module}/dist/connector.js`) : {};
  const client = original ? original.duplicate() : new Redis({ host: '127.0.0.1', port, Connector, ...options });
  client.on('error', onError);
  // ioredis 5 loses subscriptions that are made between 'connect' and 'ready' (redis/ioredis#2037).
  await once(client, 'ready');
  return client;
}

/** One or several servers to ask. */
const hosts = (ports) => [ports].flat().map((port) => ({ host: '127.0.0.1', port }));

async function openIoredisSentinel({ module, options }, port, onError, original) {
  const { Redis } = require(module);
  const client = original ? original.duplicate() : new Redis({ sentinels: hosts(port), name: 'mymaster', ...options });
  client.on('error', onError);
  await once(client, 'ready');
  return client;
}

async function openIoredisCluster({ module, options }, port, onError, original) {
  const { Cluster } = require(module);
  const client = original ? original.duplicate() : new Cluster(hosts(port), { shardedSubscribers: true, redisOptions: options });
  client.on('error', onError);
  await once(client, 'ready');
  return client;
}

async function openNodeRedisSentinel({ module, options }, port, onError, original) {
  const { createSentinel } = require(module);
  const sentinelRootNodes = hosts(port);
  // node-redis 5 has no duplicate() here.
  const client = original?.duplicate ? original.duplicate() : createSentinel({ name: 'mymaster', sentinelRootNodes, nodeClientOptions: options });
  client.on('error', onError);
  await client.connect();
  return client;
}

async function openNodeRedisCluster({ module, options }, port, onError, original) {
  const { createCluster } = require(module);
  const rootNodes = hosts(port).map((socket) => ({ socket }));
  const client = original ? original.duplicate() : createCluster({ rootNodes, defaults: options });
  client.on('error', onError);
  await client.connect();
  return client;
}

async function openNodeRedis({ module, options }, port, onError, original) {
  const { createClient } = require(module);
  const client = original ? original.duplicate() : createClient({ url: `redis://127.0.0.1:${port}`, ...options });
  client.on('error', onError);
  await client.connect();
  return client;
}

/** It makes both connections at once. */
async function openCarillon({ module, options }, port, onError, original) {
  const { connect } = require(module);
  const pair = ownPairs.get(original) ?? connect(`127.0.0.1:${port}`, options).on('error', onError);
  // As with the other clients, the users stay connected when a test restarts the broker.
  if (!original) pair.on('gap', ({ cause }) => onError(new Error(`gap: ${cause}`)));
  ownPairs.set(pair.pub, pair);
  const client = original ? pair.sub : pair.pub;
  await client.connect();
  return client;
}

async function openEmbedded({ module }, port, onError, original) {
  if (original) return ownPairs.get(original).sub;
  const { Broker } = require(module);
  const { PEERS: peers, SECRET: secret } = process.env;
  const settings = { name: `n${port}`, peerAddr: `127.0.0.1:${port}`, peers, clusterSecretFile: Buffer.from(secret), logLevel: 'error' };
  const broker = await Broker.start(settings);
  await broker.ready();
  const pair = broker.client().on('error', onError);
  ownPairs.set(pair.pub, pair);
  ownBrokers.set(pair.pub, broker);
  await Promise.all([pair.pub.connect(), pair.sub.connect()]);
  return pair.pub;
}

async function openRedis3({ module }, port, onError, original) {
  const client = original ? original.duplicate() : require(module).createClient(port, '127.0.0.1');
  client.on('error', onError);
  await once(client, 'ready');
  return client;
}
