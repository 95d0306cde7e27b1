// The real servers and workers of one program. Each starts when a step first names it.

import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { Emitter } from '@socket.io/redis-emitter';
import { Server } from '../pods/builds.mjs';
import { connect, createAdapter, createEmitter, drain, synchronize } from './build.mjs';
import { Fault } from './fault.mjs';
import { identify } from './login.mjs';
import { SIDE } from './side.mjs';

/** Longer than any program: only a step ends a session or a hanging connection. */
const NEVER_MS = 3_600_000;
const BARRIER_REPEAT_MS = 250;

export class Fleet {
  /** Why a socket has not recovered, by its id. */
  reasons = new Map();
  /** The last `socket.data.version` that a server has sent to the keepers, by the id of the socket. */
  storedVersions = new Map();
  #prefix = randomUUID();
  #running = new Map();
  #clients = new Set();
  /** The last announcement of each adapter about its role as a keeper. */
  #keepers = new Map();
  #barriers = 0;
  #program;
  #broker;
  #patience;
  #application;

  /** `application(namespace)` adds the middleware and the listeners. */
  constructor(program, broker, patience, application) {
    [this.#program, this.#broker, this.#patience, this.#application] = [program, broker, patience, application];
    this.namespace = program.child ? '/tenant-1' : '/';
    this.hasSide = program.steps.some((step) => step.do === 'side');
    this.hasRedisEmitter = program.steps.some((step) => (step.during ?? step).from === 'redisEmitter');
  }

  /** With a pattern, because the adapter counts plain subscribers as servers. */
  async watchKeepers() {
    const { sub } = this.#connect();
    sub.on('pmessage', (_pattern, _channel, text) => {
      const { uid, data } = text.startsWith('{') ? JSON.parse(text) : {};
      if (data?.keeper) this.#keepers.set(uid, data.keeper);
      const stored = [...(data?.live ?? []).map((session) => session.data), ...(data?.changes ?? []).flatMap((change) => change.data ?? [])];
      for (const { owner, version } of stored) this.storedVersions.set(owner, version);
    });
    await sub.psubscribe(`${this.#prefix}#${this.namespace}#`, `${this.#prefix}#${this.namespace}#room[#]`);
  }

  /** The servers for users that have the namespace now. */
  get servers() {
    return [...this.#running.values()].filter((server) => server.url && server.current());
  }

  get keepers() {
    return this.servers.filter((server) => {
      const role = this.#keepers.get(server.current().adapter.uid);
      return role?.isReady && !role.isRetired;
    });
  }

  /** Whether no other server could take the sessions of this one, with or without the namespace. */
  async isAlone(server) {
    const others = [...this.#running.values()].filter((other) => other.url && other !== server);
    for (const { io } of [...others, server]) await this.#patience.until('stuck', 'the servers meet', () => synchronize(io).then(() => true, () => false));
    return others.length === 0;
  }

  /** Drops the messages to a client while `send` runs. A real gap would need an outage of 15 seconds. */
  async withGap({ sub }, sender, send) {
    const end = randomUUID();
    await sub.subscribe(end);
    const ended = new Promise((resolve) => (sub.deliver = (_kind, _pattern, channel) => String(channel) === end && resolve()));
    const result = send();
    await this.#patience.within('the end of a gap', Promise.all([ended, sender.carillon.pub.publish(end, '')]));
    delete sub.deliver;
    sub.reportGap({ cause: 'forgotten' });
    return result;
  }

  find(name) {
    return this.#running.get(name);
  }

  async get(name) {
    if (!this.find(name)) this.#running.set(name, name === 'emitter' || name === 'redisEmitter' ? this.#emitter(name) : await this.#server(name));
    return this.find(name);
  }

  /** Waits until all servers have applied the earlier messages of a sender. Users notice nothing. */
  async barrier(sender) {
    const namespace = sender.current();
    if (!namespace || this.find(sender.name) !== sender) return;
    const isGone = () => sender.current() !== namespace;
    if (sender.io) {
      // The adapter's own time limit is too short for a busy machine.
      const ask = () => synchronize(namespace).then(() => true, isGone);
      await this.#patience.until('stuck', `server ${sender.name} gets no answer`, () => this.#patience.within(`a request of server ${sender.name}`, ask()));
      // A request does not wait for a server that has lost its broker node.
      if (!this.#broker.killNode) return;
    }
    const number = (this.#barriers += 1);
    let sentMs = -Infinity;
    await this.#patience.until('deaf server', `a server does not hear ${sender.name}`, () => {
      if (isGone() || this.servers.every((server) => server === sender || server.barriers.has(number))) return true;
      // A new namespace may not have subscribed yet.
      if (performance.now() - sentMs < BARRIER_REPEAT_MS) return false;
      sentMs = performance.now();
      namespace.serverSideEmit('barrier', number);
      return false;
    });
  }

  async barriers() {
    await Promise.all(this.servers.map((server) => this.barrier(server)));
  }

  async sideBarriers() {
    for (const { url, io } of this.#running.values())
      if (url) await this.#patience.until('stuck', 'the servers of the second namespace meet', () => synchronize(io.of(SIDE)).then(() => true, () => false));
  }

  /** Waits until the end of one server loses no state. */
  async keepersComplete() {
    await this.barriers();
    const isComplete = () => this.keepers.length >= Math.min(2, this.servers.length);
    await this.#patience.until('too few keepers', () => JSON.stringify([...this.#keepers]), isComplete);
  }

  /** `how` is `drain`, `close` or `kill`. A server that shares its client cannot die alone, so it closes. */
  async stop({ name, io, carillon }, how) {
    this.#running.delete(name);
    const isShared = [...this.#running.values()].some((other) => other.carillon === carillon);
    if (how === 'kill' && !isShared) {
      this.#cut(carillon);
      return destroy(io);
    }
    await this.#patience.within(how, how === 'drain' ? drain(io, { overMs: 10, lingerMs: 0 }) : io.close());
    if (isShared) return;
    this.#clients.delete(carillon);
    await carillon.close();
  }

  close() {
    for (const carillon of this.#clients) this.#cut(carillon);
    for (const { io } of this.#running.values()) if (io) destroy(io);
  }

  #connect() {
    const carillon = connect(this.#broker.addresses);
    this.#clients.add(carillon);
    // The barriers are events between servers, which the adapter cannot replace.
    carillon.on('gap', () => {});
    carillon.on('unrecovered', ({ socketId, reason }) => this.reasons.set(socketId, reason));
    return carillon.on('error', (error) => this.#clients.has(carillon) && this.#patience.fail(new Fault('error event', error.stack)));
  }

  #cut(carillon) {
    this.#clients.delete(carillon);
    carillon.pub.disconnect();
    carillon.sub.disconnect();
  }

  #emitter(name) {
    const [carillon, prefix] = [this.#connect(), this.#prefix];
    const emitter = name === 'emitter' ? createEmitter(carillon, { prefix }) : new Emitter(carillon.pub, { key: `redis-${prefix}` });
    const namespace = emitter.of(this.namespace);
    return { name, carillon, current: () => namespace, open: () => namespace };
  }

  async #server(name) {
    const { mode, child, twins, noLogins, skipMiddlewares = false } = this.#program;
    const twin = twins && name !== 'worker' ? this.find(name ^ 1) : undefined;
    const carillon = twin?.carillon ?? this.#connect();
    const subscriptionMode = mode === 'mixed' ? (name % 3 === 1 ? 'static' : 'dynamic') : mode;
    const redisEmitter = this.hasRedisEmitter ? `redis-${this.#prefix}` : undefined;
    const options = { prefix: this.#prefix, subscriptionMode, redisEmitter, counts: true, identify: noLogins ? 'no-logins' : identify };
    const adapter = twin && name < 2 ? twin.io.adapter() : createAdapter(carillon, options);
    const http = createServer();
    const io = new Server(http, {
      adapter,
      connectionStateRecovery: name === 'worker' ? undefined : { skipMiddlewares, maxDisconnectionDuration: NEVER_MS },
      cleanupEmptyChildNamespaces: true,
      pingInterval: NEVER_MS,
      serveClient: false,
    });
    const server = { name, io, carillon, barriers: new Set(), current: () => io._nsps.get(this.namespace), open: () => io.of(this.namespace) };
    if (name === 'worker') return server;
    const listen = (namespace) => namespace.on('barrier', (number) => server.barriers.add(number));
    listen(io.on('new_namespace', listen));
    this.#application(io.of(child ? /^\/tenant-/ : '/'));
    if (this.hasSide) io.of(SIDE);
    // After a second without a broker, the adapter lets users in, and reconnects them later. On a busy machine, connecting can take that long.
    await this.#patience.within('the connections of a new server', Promise.all([carillon.pub.connect(), carillon.sub.connect()]));
    await once(http.listen(0, '127.0.0.1'), 'listening');
    return Object.assign(server, { url: `http://127.0.0.1:${http.address().port}` });
  }
}

/** Does not wait: without a broker, the adapter's handover runs into its time limit. */
function destroy(io) {
  void io.close();
  io.engine.close();
}
