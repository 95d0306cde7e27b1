// The connections of this instance to the broker, and what it does during an outage of the broker.

import { EventEmitter } from "node:events";
import { readFileSync } from "node:fs";
import { Redis } from "ioredis";

/** A connection without an answer for this long is replaced. When a broker's host dies, the kernel would keep it for 15 minutes. */
export const SILENCE_MS_MAX = 4_000;
const PING_MS = 1_000;

/**
 * Both connections for the adapter. With BROKER=embedded they lead to a broker inside this instance, which `node` closes. PEERS then holds
 * the addresses of all instances, PEER_ADDR that of this one, and SECRET what they share.
 */
export async function connectBroker(env, instance) {
  if (env.BROKER !== "embedded") {
    const pubClient = new Redis(redisOptions(env));
    const { host, port } = pubClient.options;
    const subClient = pubClient.duplicate();
    // ioredis measures silence only while a command waits for its reply.
    for (const client of [pubClient, subClient]) setInterval(() => client.status === "ready" && client.ping().catch(() => {}), PING_MS).unref();
    return { pubClient, subClient, address: `${host}:${port}` };
  }
  const { Broker } = await import("carillon");
  const settings = { name: instance, peerAddr: env.PEER_ADDR, peers: env.PEERS, clusterSecretFile: Buffer.from(env.SECRET) };
  // The history of the chat may vanish with its servers.
  const node = await Broker.start({ ...settings, ephemeral: true });
  await node.ready();
  const { pub, sub } = node.client();
  return { pubClient: pub, subClient: sub, address: "in this process", node };
}

/**
 * The options of both connections. `env` holds REDIS_HOST, REDIS_PORT, REDIS_USERNAME, REDIS_PASSWORD, and REDIS_TLS_CA_FILE if
 * the broker uses TLS: the certificate authority of its certificate. BROKER=sidecar says that the host is a sidecar.
 */
function redisOptions(env) {
  return {
    host: env.REDIS_HOST ?? "127.0.0.1",
    port: Number(env.REDIS_PORT ?? 6379),
    username: env.REDIS_USERNAME || undefined,
    // An empty password means that there is none.
    password: env.REDIS_PASSWORD || undefined,
    tls: env.REDIS_TLS_CA_FILE ? { ca: readFileSync(env.REDIS_TLS_CA_FILE) } : undefined,
    // By default ioredis rejects every waiting command after 20 attempts to reconnect. The adapter does not await its PUBLISH and
    // SUBSCRIBE commands, so such a rejection is unhandled, and Node.js exits. With `null`, commands wait until the connection is
    // restored (ioredis README, "Auto-reconnect").
    maxRetriesPerRequest: null,
    // A sidecar replaces a silent node. A reconnect during that pause would lose the messages that it resumes.
    socketTimeout: env.BROKER === "sidecar" ? undefined : SILENCE_MS_MAX,
    // Reconnects within about a second, with a random delay so that many instances do not reconnect at the same moment.
    retryStrategy: (attempt) => Math.min(attempt * 100, 1_000) + Math.random() * 200,
  };
}

/**
 * Watches both connections. Emits "change" when the broker becomes unavailable or available again; `up` says which.
 *
 * Commands that wait during an outage use memory without a limit, so the chat checks `up` before it publishes.
 */
export function watchBroker({ pubClient, subClient, address }, log) {
  const broker = new EventEmitter();
  const clients = [pubClient, subClient];
  broker.up = false;

  // Every failed attempt to reconnect is an "error" event; one line per outage is enough.
  let reported = false;
  function away(reason) {
    if (!reported) log(`broker ${address} is away (${reason}); start it, or set REDIS_HOST and REDIS_PORT; trying again until it answers`);
    reported = true;
    if (!broker.up) return;
    broker.up = false;
    broker.emit("change");
  }

  function ready() {
    if (broker.up || clients.some((client) => client.status !== "ready")) return;
    reported = false;
    broker.up = true;
    log(`broker ${address} is connected`);
    broker.emit("change");
  }

  for (const client of clients) {
    // Without a listener ioredis prints every failed attempt with a stack trace.
    client.on("error", (err) => away(err.code ?? err.message));
    client.on("close", () => away("connection closed"));
    client.on("ready", ready);
  }
  ready();
  return broker;
}
