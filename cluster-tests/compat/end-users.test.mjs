// What end users can make an application send: a room with a very long name, a namespace for each user, a message above the
// broker's limit. No server ends, and only the last one disconnects its subscribers.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { after, before, describe, test } from 'node:test';
import { Server } from 'socket.io';
import { adapters } from './lib/adapters.mjs';
import { Broker } from './lib/broker.mjs';
import { clientById, openPair } from './lib/clients.mjs';
import { eventually } from './lib/wait.mjs';

const MESSAGES = 200;
const NAMESPACES = 1_500;
/** Carillon's default limit is 32 MiB. */
const LARGE_BYTES = 33 * 1024 * 1024;

/** A Socket.IO server without a port: the servers of an application communicate even without any browser. */
class Instance {
  errors = [];
  heard = [];

  static async start(port, client, mode) {
    const instance = new Instance();
    instance.client = client;
    instance.pair = Object.values(await openPair(client, port, (error) => instance.errors.push(error.message)));
    for (const connection of instance.pair) {
      connection.setMaxListeners(0); // each namespace adds its own
      for (const event of ['reconnecting', 'close']) connection.on(event, () => instance.errors.push(event));
    }
    instance.io = new Server({ adapter: adapters[mode].create(...instance.pair, `end-users ${client.id} ${mode}`) });
    instance.io.on('note', (number) => instance.heard.push(number));
    return instance;
  }

  async stop() {
    // node-redis rejects commands without an answer, and the adapter does not catch that.
    await Promise.all(this.pair.map((connection) => connection.ping()));
    for (const connection of this.pair) {
      connection.removeAllListeners('close');
      this.client.close(connection);
    }
  }
}

let broker;
before(async () => (broker = await Broker.start()));
after(() => broker?.stop());

for (const [id, mode] of [
  ['ioredis5', 'classic'],
  ['ioredis5', 'sharded dynamic'],
  ['redis6', 'classic'],
]) {
  describe(`${id}, ${mode}`, () => {
    let speaker;
    let listener;
    before(async () => {
      [speaker, listener] = await Promise.all([0, 1].map(() => Instance.start(broker.port, clientById(id), mode)));
      await eventually('the servers find each other', async () => {
        speaker.io.serverSideEmit('note', -1);
        return listener.heard.length > 0;
      });
    });
    after(() => Promise.all([speaker, listener].map((instance) => instance?.stop())));

    /** Sends notes with something else in between, and expects all of them and no message about a lost connection. */
    async function assertHarmless(send) {
      listener.heard.length = 0;
      for (let number = 0; number < MESSAGES; number += 1) {
        if (number % 50 === 25) send();
        speaker.io.serverSideEmit('note', number);
      }
      const last = () => listener.heard.at(-1) === MESSAGES - 1;
      await eventually('the last note is heard', last, { timeoutMs: 15_000 });
      assert.deepEqual(
        listener.heard.filter((number) => number >= 0),
        Array.from({ length: MESSAGES }, (_, number) => number),
      );
      assert.deepEqual([...speaker.errors, ...listener.errors], []);
    }

    for (const length of [20_000, 1_000_000]) {
      test(`a room with a name of ${length} bytes`, () =>
        assertHarmless(() => speaker.io.to('x'.repeat(length)).emit('hello')));
    }

    test('a message above the limit disconnects its subscribers, which return', async () => {
      speaker.io.emit('file', Buffer.alloc(LARGE_BYTES));
      await eventually('both reconnect', () => [speaker, listener].every(({ errors }) => errors.includes('reconnecting')), { timeoutMs: 15_000 });
      listener.heard.length = 0;
      await eventually('the servers find each other again', async () => {
        speaker.io.serverSideEmit('note', -1);
        return listener.heard.length > 0;
      });
      for (const instance of [speaker, listener]) instance.errors.length = 0;
      await assertHarmless(() => {});
    });

    test(`${NAMESPACES} namespaces`, async () => {
      const heard = once(listener.io.of(`/nsp${NAMESPACES - 1}`), 'note');
      for (let number = 0; number < NAMESPACES; number += 1) listener.io.of(`/nsp${number}`);
      const asking = setInterval(() => speaker.io.of(`/nsp${NAMESPACES - 1}`).serverSideEmit('note', 'far'), 100);
      assert.deepEqual(await heard, ['far']);
      clearInterval(asking);
      await assertHarmless(() => {});
    });
  });
}
