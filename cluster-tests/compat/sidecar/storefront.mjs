// The requests of a web application on two servers: each passes a rate limiter, uses a session, and tries a lock.

import assert from 'node:assert/strict';
import { Redis } from 'ioredis';
import { RateLimiterRedis } from 'rate-limiter-flexible';
import { within } from '../lib/wait.mjs';
import { UNHARMED } from './application.mjs';

const LAST_REPLIES_MS_MAX = 15_000;
const RELEASE = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end return 0";

export class Storefront {
  #clients;
  #errors = [];
  #reconnects = 0;
  #running = new Set();
  #ticking;
  /** The requests that have begun, and the highest count that the limiter has returned. */
  #begun = 0;
  #highest = 0;
  #counts = new Set();
  #isLocked = false;

  /** `rate` is in requests a second at each port. They do not wait for each other. */
  constructor(ports, rate) {
    this.#clients = ports.map((port) => new Redis(port, '127.0.0.1', { scripts: { release: { numberOfKeys: 1, lua: RELEASE } } }));
    const servers = this.#clients.map((client) => {
      client.on('error', (error) => this.#errors.push(error.message)).on('reconnecting', () => (this.#reconnects += 1));
      return { client, limiter: new RateLimiterRedis({ storeClient: client, points: 1e9, duration: 86_400 }), visits: 0 };
    });
    this.#ticking = setInterval(() => servers.forEach((server, index) => this.#request(server, `session${index}`)), 1_000 / rate);
  }

  async verdict() {
    clearInterval(this.#ticking);
    await within('the last requests have ended', Promise.all(this.#running), LAST_REPLIES_MS_MAX);
    const stored = Number(await this.#clients[0].get('rlflx:all'));
    const [lost, doubled] = [this.#begun - stored, stored - this.#begun].map((count) => Math.max(count, 0));
    return { ...UNHARMED, lost, doubled, errors: this.#errors, reconnects: this.#reconnects };
  }

  stop() {
    clearInterval(this.#ticking);
    for (const client of this.#clients) client.disconnect();
  }

  #request(server, session) {
    for (const part of [this.#limit(server), this.#visit(server, session), this.#lock(server, this.#begun)]) {
      const ended = part.catch((error) => this.#errors.push(error.message)).finally(() => this.#running.delete(ended));
      this.#running.add(ended);
    }
  }

  /** The history of a counter is linearizable if no number repeats, and each follows those that were known when its request began. */
  async #limit({ client, limiter }) {
    const known = this.#highest;
    this.#begun += 1;
    const [read, { consumedPoints: count }] = await Promise.all([client.get('rlflx:all').then(Number), limiter.consume('all')]);
    assert.ok(known <= read && read < count && count <= this.#begun, `after ${known}, the limiter reads ${read} and counts ${count}`);
    assert.ok(!this.#counts.has(count), `the limiter counts ${count} twice`);
    this.#counts.add(count);
    this.#highest = Math.max(this.#highest, count);
  }

  /** An old SET that runs late, or a read that runs again after the next SET, gives another number. */
  async #visit(server, session) {
    const visits = server.visits++;
    const [stored] = await Promise.all([server.client.get(session), server.client.set(session, visits + 1)]);
    assert.equal(Number(stored), visits, `a session has ${stored} visits instead of ${visits}`);
  }

  /** In a transaction, ioredis does not send the text of a script again. */
  async #lock({ client }, token) {
    if ((await client.set('lock', token, 'NX')) === null) return assert.notEqual(await client.get('lock'), `${token}`, 'a refused lock is held');
    assert.ok(!this.#isLocked, 'a lock has two holders');
    this.#isLocked = true;
    await client.incr('sold').finally(() => (this.#isLocked = false));
    assert.deepEqual(await client.multi().release('lock', token).exec(), [[null, 1]]);
  }
}
