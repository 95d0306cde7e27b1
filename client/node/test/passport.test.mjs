// Two people share a browser. Its cookie changes, while an open tab keeps the private id of the first person's session.

import assert from 'node:assert/strict';
import { fork } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import { after, before, describe, test } from 'node:test';
import { io } from 'socket.io-client';
import { Broker } from '../../../cluster-tests/compat/lib/broker.mjs';
import { within } from '../../../cluster-tests/compat/lib/wait.mjs';
import { leave } from './pods/application.mjs';
import { WAIT_MS_MAX } from './pods/until.mjs';

let broker;
before(async () => (broker = await Broker.start()));
after(() => broker?.stop());

function spawn(t, settings, options) {
  const argument = JSON.stringify({ address: broker.url, prefix: randomUUID(), ...settings });
  const child = fork(new URL('pods/passport-server.mjs', import.meta.url), [argument], { execArgv: [], ...options });
  t.after(() => child.kill('SIGKILL'));
  return child;
}

/** One tab, and the cookie that it shares with the others. */
class Browser {
  /** From the packets, because the client holds back events that arrive before `connect`. */
  news = [];
  #url;
  #headers = {};

  /** Ann has logged in, her tab has lost its connection, and she has missed an event. */
  static async ofAbsentAnn(t, settings) {
    const browser = new Browser();
    [browser.#url] = await within('the server listens', once(spawn(t, { userIn: 'request', ...settings }), 'message'), WAIT_MS_MAX);
    await browser.logIn('ann');
    browser.client = io(browser.#url, { transports: ['websocket'], forceNew: true, autoConnect: false, reconnectionDelay: 10, extraHeaders: browser.#headers });
    t.after(() => browser.client.close());
    browser.client.io.on('packet', ({ data }) => data?.[0] === 'news' && browser.news.push(data[1]));
    await browser.connect();
    await browser.state();
    browser.client.io.reconnection(false);
    await leave(browser);
    await browser.tell('ann', 'missed');
    return browser;
  }

  async post(path, body = {}) {
    const response = await fetch(this.#url + path, { method: 'POST', headers: { ...this.#headers, 'content-type': 'application/json' }, body: JSON.stringify(body) });
    assert.equal(response.status, 200);
    for (const cookie of response.headers.getSetCookie()) [this.#headers.cookie] = cookie.split(';');
  }

  logIn(username) {
    return this.post('/login', { username, password: 'any' });
  }

  tell(name, news) {
    return this.post('/tell', { room: `user:${name}`, text: news });
  }

  /** Resolves with `recovered`, `new`, or the error of the middleware. */
  connect() {
    const { client } = this;
    client.io.reconnection(true);
    const outcome = new Promise((resolve) => {
      client.once('connect', () => resolve(client.recovered ? 'recovered' : 'new'));
      client.once('connect_error', ({ message }) => resolve(message));
    });
    client.connect();
    return within('the server decides', outcome, WAIT_MS_MAX);
  }

  /** The answer follows all earlier events. */
  async state() {
    return { ...(await this.client.timeout(WAIT_MS_MAX).emitWithAck('state')), news: this.news };
  }
}

describe('Passport and express-session', { concurrency: 2 }, () => {
  test('a server without identify stops at its start, with the line to add', async (t) => {
    const child = spawn(t, {}, { silent: true });
    const stderr = text(child.stderr);
    const [outcome] = await within('the server ends', Promise.race([once(child, 'exit'), once(child, 'message')]), WAIT_MS_MAX);
    assert.equal(outcome, 1);
    assert.match(await stderr, /CarillonError: connectionStateRecovery needs the option identify.*identify: \(socket\) => socket\.request\.user\?\.id,.*identify: "no-logins",/s);
  });

  test('the same person recovers after a new login', async (t) => {
    const browser = await Browser.ofAbsentAnn(t);
    await browser.post('/logout');
    await browser.logIn('ann');
    assert.equal(await browser.connect(), 'recovered');
    assert.deepEqual(await browser.state(), { rooms: ['user:ann'], data: { name: 'ann' }, news: ['missed'] });
  });

  test('the next person gets no event, room or data of the first', async (t) => {
    const browser = await Browser.ofAbsentAnn(t);
    await browser.post('/logout');
    await browser.logIn('bob');
    assert.equal(await browser.connect(), 'new');
    for (const name of ['ann', 'bob']) await browser.tell(name, `for ${name}`);
    assert.deepEqual(await browser.state(), { rooms: ['user:bob'], data: { name: 'bob' }, news: ['for bob'] });
  });

  test('the middleware rejects a tab that has logged out, and still has its cookie', async (t) => {
    const browser = await Browser.ofAbsentAnn(t, { userIn: 'data' });
    await browser.post('/destroy');
    assert.deepEqual([await browser.connect(), browser.news], ['please log in', []]);
  });

  test('a tab that has logged out begins a new session as a guest', async (t) => {
    const browser = await Browser.ofAbsentAnn(t, { admitsGuests: true });
    await browser.post('/logout');
    assert.equal(await browser.connect(), 'new');
    await browser.tell('ann', 'later');
    assert.deepEqual(await browser.state(), { rooms: ['user:guest'], data: { name: 'guest' }, news: [] });
  });

  test('the middleware rejects a blocked user', async (t) => {
    const browser = await Browser.ofAbsentAnn(t);
    await browser.post('/block');
    assert.deepEqual([await browser.connect(), browser.news], ['please log in', []]);
  });
});
