// Runs one program against real servers and against the model, and compares them after each step.

import { setTimeout as pause } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { countUsers } from './build.mjs';
import { dataOf } from './data.mjs';
import { Fault } from './fault.mjs';
import { Fleet } from './fleet.mjs';
import { ROOMS } from './generate.mjs';
import { Handler } from './handler.mjs';
import { storeUser } from './login.mjs';
import { Model } from './model.mjs';
import { PATIENCE_MS, Patience } from './patience.mjs';
import { checkSides } from './side.mjs';
import { STEPS } from './steps.mjs';
import { User } from './user.mjs';

/** For so long, a handler can wait before it changes `socket.data`. */
const EDIT_MS = 1_000;

export class World {
  model = new Model();
  users = new Map();
  /** The socket id of each user at the start of the step. */
  ids = new Map();
  attempts = [];
  actions = 0;
  counts = { programs: 1, steps: 0, events: 0, recoveries: 0 };

  constructor(program, broker, patienceMs = PATIENCE_MS) {
    [this.program, this.broker, this.patience] = [program, broker, new Patience(patienceMs)];
    this.fleet = new Fleet(program, broker, this.patience, (namespace) => this.#serve(namespace));
  }

  /** Resolves with `counts`, and with the first `fault` if there is one. */
  async run() {
    try {
      await this.fleet.watchKeepers();
      for (const step of this.#steps()) {
        this.counts.steps += 1;
        await STEPS[step.do](this, step);
        this.model.settle();
        await Promise.all([...this.users.values()].map((user) => this.#check(user)));
      }
      await this.#checkCounts();
      await checkSides(this);
      return { counts: this.counts };
    } catch (fault) {
      this.patience.fail(fault);
      return { counts: this.counts, fault };
    } finally {
      this.fleet.close();
      for (const user of this.users.values()) user.break();
    }
  }

  user(name) {
    if (!this.users.has(name)) this.users.set(name, new User(name, this.fleet.namespace, this.program.polling ? 'polling' : 'websocket'));
    return this.users.get(name);
  }

  readInbox({ name, inbox, ledger, attempt }) {
    for (const packet of inbox.splice(0)) {
      if (attempt.outcome === 'rejected') throw new Fault('event for a rejected user', `${name} got ${JSON.stringify(packet.args)}`);
      ledger.take(packet, attempt);
      this.counts.events += 1;
    }
  }

  /** At the end all handlers finish, all users return, and each server must reach all rooms. */
  *#steps() {
    yield* this.program.steps;
    for (const { name, session } of this.users.values()) if (session?.handler) yield { do: 'finish', user: name };
    for (const { name, client, session } of this.users.values()) if (session && !client.connected) yield { do: 'connect', user: name, server: 0 };
    const actions = [...ROOMS.map((room) => ({ do: 'emit', to: [room] })), { do: 'emit' }];
    for (const { name } of this.fleet.servers) yield { do: 'send', from: name, actions };
  }

  #serve(namespace) {
    const attemptOf = (socket) => Object.assign(this.attempts[socket.handshake.query.attempt], { socket });
    namespace.use((socket, next) => {
      if (this.attempts[socket.handshake.query.attempt].socket) this.patience.fail(new Fault('middleware ran twice', socket.id));
      if (socket.rooms.size + Object.keys(socket.data).length > 0) this.patience.fail(new Fault('rooms or data before the login', socket.id));
      const { released, reject } = attemptOf(socket);
      storeUser(socket, this.program);
      void released.then(() => next(reject ? new Error('rejected') : undefined));
    });
    namespace.on('connection', (socket) => {
      const attempt = Object.assign(attemptOf(socket), { isAccepted: true });
      if ('pid' in socket.handshake.auth) this.patience.fail(new Fault('private id in the handshake', socket.id));
      const holders = this.attempts.filter((other) => other.socket?.connected && other.socket.id === socket.id);
      if (holders.length > 1) this.patience.fail(new Fault('two holders', `session ${socket.id}`));
      if (!socket.recovered) socket.data = { ...socket.data, owner: socket.id, ...dataOf(0, this.program) };
      const { data } = socket;
      socket.on('edit', async (version, waits, answer) => {
        if (waits) await pause(EDIT_MS);
        answer(Object.assign(data, dataOf(version, this.program)).version);
      });
      socket.on('flush', (answer) => answer());
      if (socket.recovered || !attempt.awaits) return Promise.resolve();
      attempt.handler = new Handler(socket, attempt.awaits === 'promise');
      return attempt.handler.result;
    });
  }

  async #check(user) {
    const { name, client, session, socket, ledger } = user;
    if (!session) return this.readInbox(user);
    this.ids.set(name, session.id);
    if (session.isEnded) await this.patience.until('not kicked', name, () => !client.connected && !socket?.connected);
    if (session.link === 'moving') session.link = socket && !session.isEnded && this.fleet.find(session.server.name) === session.server ? 'online' : 'away';
    // An acknowledgement follows all earlier packets, and does not change the client's offset.
    if (client.connected) await this.patience.within(`an answer for ${name}`, client.emitWithAck('flush').catch(() => {}));
    await this.patience.until('missing event', () => `${name} lacks the events of the actions ${ledger.missing.join()}`, () => {
      this.readInbox(user);
      if (session.link === 'away') return true;
      if (!client.connected && !session.isEnded) throw new Fault('disconnected', name);
      return ledger.missing.length === 0;
    });
    if (!client.connected) return;
    const details = () => `${name} is in ${[...socket.rooms].join()}, not in ${[...session.rooms].join()}`;
    await this.patience.until('wrong rooms', details, () => isDeepStrictEqual(socket.rooms, session.rooms));
  }

  async #checkCounts() {
    for (const room of ROOMS) {
      await this.patience.until('wrong count', room, async () => {
        const [server] = this.fleet.servers;
        return !server || (await countUsers(server.current(), room)) === this.attempts.filter(({ socket }) => socket?.connected && socket.rooms.has(room)).length;
      });
    }
  }
}
