// A session continues for the same person, and for nobody else.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { after, before, describe, test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { Broker } from '../../../cluster-tests/compat/lib/broker.mjs';
import { createAdapter, synchronize } from '../dist/adapter.js';
import { drain } from '../dist/index.js';
import { hang, leave, tell } from './pods/application.mjs';
import { Server } from './pods/builds.mjs';
import { outcomeAt, refusalAt, socketOf, startPair } from './pods/pair.mjs';

let broker;
before(async () => (broker = await Broker.start()));
after(() => broker?.stop());

class Account {
  #name;

  constructor(name) {
    this.#name = name;
  }

  get name() {
    return this.#name;
  }
}

function verify({ handshake: { auth } }) {
  if (!auth.name) throw new Error('bad token');
  return { sub: auth.name, iat: auth.iat };
}

const cookieOf = ({ handshake }) => /name=(\w+)/.exec(handshake.headers.cookie)?.[1];

const userInData = (socket) => socket.data.user;

/** With Socket.IO's default for `skipMiddlewares`, which is true. */
async function start(t, { middleware, identify }) {
  const pair = await startPair(t, broker.url, 'static', { adapter: { identify } });
  for (const { io } of middleware ? [pair.first, pair.second] : []) io.use((socket, next) => next(void middleware(socket)));
  return pair;
}

/**
 * Returns with each of the credentials, and expects these outcomes. `refused` is `auth` after the middleware, which costs a connection.
 * The user's private room and data must come back exactly with a recovery.
 */
async function assertOutcomes(server, [start, ...logins], outcomes) {
  const optionsOf = ({ cookie, ...auth }) => ({ auth, extraHeaders: cookie ? { cookie } : {} });
  const user = await server.connectWith(optionsOf(start));
  assert.equal(logins.length, outcomes.length);
  for (const [index, { auth, extraHeaders }] of logins.map(optionsOf).entries()) {
    const [old, expected] = [socketOf(server, user), outcomes[index]];
    old.join('private');
    if (Object.isExtensible(old.data)) old.data.secret = true;
    await leave(user);
    server.io.to('private').emit('news', 'secret');
    [user.client.auth, user.client.io.opts.extraHeaders, user.news.length] = [auth, extraHeaders, 0];
    if (expected === 'refused') assert.equal(await refusalAt(server, user), 'auth');
    else assert.equal(await outcomeAt(server, user), expected);
    await tell(server, 'public', user);
    const { id, rooms, data, handshake } = socketOf(server, user);
    const { offset: _, ...presented } = handshake.auth;
    const isRecovered = expected === 'recovered';
    assert.deepEqual([id === old.id, rooms.has('private'), user.news.includes('secret'), presented], [isRecovered, isRecovered, isRecovered, auth]);
    assert.equal(data.secret, isRecovered ? old.data.secret : undefined);
  }
  // A refused socket leaves nothing behind.
  assert.equal(server.io.sockets.adapter.sids.size, 1);
}

const STYLES = {
  'claims in socket.data': { middleware: (socket) => (socket.data.user = verify(socket)), identify: (socket) => socket.data.user.sub },
  'an instance of a class': { middleware: (socket) => (socket.user = new Account(verify(socket).sub)), identify: (socket) => socket.user.name },
  'a check in the handler': { identify: (socket) => nextTurn().then(() => verify(socket).sub) },
  'frozen data': { middleware: (socket) => (socket.data = Object.freeze(verify(socket))), identify: (socket) => socket.data.sub },
  'a middleware that trusts old data': { middleware: (socket) => (socket.data.user ??= verify(socket).sub), identify: userInData },
  'a middleware that writes old data back': { middleware: (socket) => (socket.data.user = socket.data.user ?? verify(socket)), identify: (socket) => socket.data.user.sub },
  'a copy of the old user': { middleware: (socket) => (socket.user = structuredClone(socket.data).user ?? (socket.data.user = verify(socket).sub)), identify: (socket) => socket.user },
};

const FAULTS = {
  break: (_pair, user) => leave(user),
  hang: (_pair, user) => hang(user),
  drain: ({ first }, { client }) => Promise.all([once(client, 'disconnect'), drain(first.io, { overMs: 0, lingerMs: 0 })]),
  kill: ({ killFirst }, user) => killFirst(user),
};

for (const [name, style] of Object.entries(STYLES)) {
  describe(name, { concurrency: true }, () => {
    for (const [fault, cause] of Object.entries(FAULTS)) {
      test(`a refreshed token recovers after a ${fault}`, async (t) => {
        const pair = await start(t, style);
        const user = await pair.first.connectWith({ auth: { name: 'ann', iat: 1 } }, '/', ['a']);
        await tell(pair.first, 'first', user);
        await cause(pair, user);
        pair.second.io.to('a').emit('news', 'away');
        user.client.auth.iat = 2;
        assert.equal(await outcomeAt(pair.second, user), 'recovered');
        await tell(pair.second, 'last', user);
        assert.deepEqual(user.news, ['first', 'away', 'last']);
      });
    }

    test('another person gets a new session', async (t) => {
      const logins = [{ name: 'ann', iat: 1 }, { name: 'bob', iat: 1 }, { name: 'bob', iat: 2 }];
      await assertOutcomes((await start(t, style)).first, logins, ['refused', 'recovered']);
    });
  });
}

const BY_COOKIE = {
  'sets data': (socket) => (socket.data.user = cookieOf(socket)),
  'stores nothing for a guest': (socket) => cookieOf(socket) && (socket.data.user = cookieOf(socket)),
  'stores null for a guest': (socket) => (socket.data.user = cookieOf(socket) ?? null),
  'stores an empty name for a guest': (socket) => (socket.data.user = cookieOf(socket) ?? ''),
  'keeps a stored user': (socket) => (socket.data.user ??= cookieOf(socket)),
  'copies the data': (socket) => (socket.data = { ...socket.data, ...(cookieOf(socket) && { user: cookieOf(socket) }) }),
};
for (const [what, middleware] of Object.entries(BY_COOKIE)) {
  test(`another cookie gets a new session if the middleware ${what}`, async (t) => {
    const { first } = await start(t, { middleware, identify: userInData });
    const logins = ['name=ann', 'name=ann; seen=1', 'name=bob', 'seen=2', 'seen=2', 'name=eve'].map((cookie) => ({ cookie }));
    await assertOutcomes(first, logins, ['recovered', 'refused', 'refused', 'auth', 'auth']);
    assert.deepEqual(first.errors, []);
  });
}

test('a middleware that skips recovered sockets lets nobody in that way', async (t) => {
  const { first } = await start(t, { middleware: (socket) => socket.recovered || (socket.data.user = verify(socket).sub), identify: userInData });
  await assertOutcomes(first, [{ name: 'ann' }, { name: 'bob' }, { name: 'bob' }], ['refused', 'refused']);
});

test('the middleware runs once, without the old rooms and data', async (t) => {
  const seen = [];
  function middleware(socket) {
    seen.push([socket.id, socket.recovered, [...socket.rooms], Object.keys(socket.data)]);
    socket.data.user = verify(socket);
    if (!socket.recovered) socket.data.isMuted = false;
  }
  const { first, second } = await start(t, { middleware, identify: (socket) => socket.data.user.sub });
  const user = await first.connectWith({ auth: { name: 'ann', iat: 1 } }, '/', ['a']);
  const { id } = user.socket;
  Object.assign(user.socket.data, { isMuted: true, username: 'Annie' });
  // The second return is one to the same server, which still has the old data.
  for (const iat of [2, 3]) {
    await leave(user);
    user.client.auth.iat = iat;
    assert.equal(await outcomeAt(second, user), 'recovered');
    const { data, rooms } = socketOf(second, user);
    assert.deepEqual([data, rooms], [{ user: { sub: 'ann', iat }, isMuted: true, username: 'Annie' }, new Set([id, 'a'])]);
  }
  assert.deepEqual(seen, [[id, false, [], []], [id, true, [], []], [id, true, [], []]]);
});

test('the middleware can take a room and a field from a recovered socket', async (t) => {
  function middleware(socket) {
    socket.data = verify(socket);
    socket.leave('admins');
  }
  const { first, second } = await start(t, { middleware, identify: (socket) => socket.data.sub });
  const user = await first.connectWith({ auth: { name: 'ann', iat: 1 } }, '/', ['a', 'admins']);
  user.socket.data.isAdmin = true;
  await leave(user);
  assert.equal(await outcomeAt(second, user), 'recovered');
  const { id, data, rooms } = socketOf(second, user);
  assert.deepEqual([data, rooms], [{ sub: 'ann', iat: 1 }, new Set([id, 'a'])]);
});

test('the next person is never in an old room, and leaves the old data as it is', async (t) => {
  const { first } = await start(t, STYLES['claims in socket.data']);
  const user = await first.connectWith({ auth: { name: 'ann' } }, '/', ['private']);
  const [{ data }, joined] = [user.socket, []];
  await leave(user);
  first.io.sockets.adapter.on('join-room', (room) => joined.push(room));
  user.client.auth.name = 'bob';
  assert.equal(await refusalAt(first, user), 'auth');
  assert.deepEqual([data.user.sub, joined, first.reasons], ['ann', [user.client.id], ['auth']]);
});

for (const [fault, cause] of Object.entries(FAULTS)) {
  test(`the next person gets a new session at another server after a ${fault}`, async (t) => {
    const pair = await start(t, STYLES['claims in socket.data']);
    const user = await pair.first.connectWith({ auth: { name: 'ann' } }, '/', ['a']);
    await tell(pair.first, 'first', user);
    await cause(pair, user);
    pair.second.io.to('a').emit('news', 'away');
    user.client.auth.name = 'bob';
    assert.equal(await refusalAt(pair.second, user), 'auth');
    pair.second.io.to('a').emit('news', 'later');
    await tell(pair.second, 'last', user);
    assert.deepEqual(user.news, ['first', 'last']);
  });
}

test('another person ends the sessions of all namespaces of the connection', async (t) => {
  const { first, second } = await start(t, { identify: (socket) => verify(socket).sub });
  const seen = [];
  for (const { io } of [first, second]) io.of(/^\/tenant/).use((socket, next) => next(void seen.push(socket.recovered)));
  const user = await first.connectWith({ auth: { name: 'ann' } });
  const child = { client: user.client.io.socket('/tenant', { auth: { name: 'ann' } }) };
  t.after(() => child.client.close());
  await once(child.client, 'connect');
  await leave(user);
  user.client.close();
  assert.equal(await outcomeAt(second, child), 'recovered');
  await leave(child);
  child.client.auth.name = user.client.auth.name = 'bob';
  assert.equal(await refusalAt(second, child), 'auth');
  await synchronize(second.io);
  assert.equal(await outcomeAt(second, user), 'auth');
  assert.deepEqual(seen, [false, true, true, false], 'the middleware of a child namespace runs for each connection');
});

test('a rejection ends the session, also if identify would name the same person', async (t) => {
  const { first } = await start(t, { identify: () => 'ann' });
  first.io.use((socket, next) => next(socket.handshake.auth.name ? undefined : new Error('please log in')));
  const user = await first.connectWith({ auth: { name: 'ann' } });
  await leave(user);
  user.client.auth = {};
  assert.equal((await once(user.client.connect(), 'connect_error'))[0].message, 'please log in');
  assert.equal(first.io.sockets.adapter.sids.size, 0);
  user.client.auth = { name: 'ann' };
  assert.equal(await outcomeAt(first, user), 'rejected');
});

test('disconnectSockets at a logout ends open and absent tabs', async (t) => {
  const { first, second } = await start(t, STYLES['claims in socket.data']);
  const openTab = () => first.connectWith({ auth: { name: 'ann' } }, '/', ['login']);
  const [open, absent] = [await openTab(), await openTab()];
  await leave(absent);
  const closed = once(open.client, 'disconnect');
  second.io.in('login').disconnectSockets(true);
  second.io.to('login').emit('news', 'secret');
  await closed;
  for (const tab of [open, absent]) {
    assert.equal(await outcomeAt(second, tab), 'disconnected');
    await tell(second, 'public', tab);
    assert.equal(tab.news.includes('secret'), false);
  }
});

const ANN = [1, 2, 3].map(() => ({ name: 'ann' }));
const FAILURES = {
  'needs the handler': [(socket) => socket.data.user.id, /Cannot read/],
  rejects: [() => Promise.reject(new Error('no database')), /no database/],
  'returns NaN': [(socket) => Number(verify(socket).sub), /no safe integer/],
  'returns a rounded number': [() => 2 ** 60, /no safe integer/],
  'returns the claims': [verify, /of the type object/],
  'returns a boolean': [() => true, /of the type boolean/],
};
for (const [what, [identify, cause]] of Object.entries(FAILURES)) {
  test(`nobody recovers if identify ${what}, and one error says why`, async (t) => {
    const { first } = await start(t, { identify });
    await assertOutcomes(first, ANN, ['auth', 'auth']);
    assert.deepEqual(first.errors.map((error) => cause.test(error) && /identify has failed.*return a string or an integer/.test(error)), [true]);
  });
}

test('a token for which identify throws gets a new session', async (t) => {
  const { first } = await start(t, STYLES['a check in the handler']);
  await assertOutcomes(first, [{ name: 'ann' }, {}, {}], ['refused', 'auth']);
});

const IDS = { 'a number': Number, 'a BigInt': BigInt, 'an object whose JSON is a string': (name) => new URL(`user:${name}`) };
for (const [what, idOf] of Object.entries(IDS)) {
  test(`an id can be ${what}`, async (t) => {
    const { first } = await start(t, { identify: (socket) => idOf(cookieOf(socket)) });
    await assertOutcomes(first, ['name=0', 'name=0; seen=1', 'name=1'].map((cookie) => ({ cookie })), ['recovered', 'refused']);
  });
}

test('without logins, a session continues for the same auth', async (t) => {
  const { first } = await start(t, { identify: 'no-logins' });
  await assertOutcomes(first, [{ room: 'a' }, { room: 'a', cookie: 'seen=1' }, { room: 'b' }], ['recovered', 'auth']);
});

test('sessions do not move between servers with and without logins', async (t) => {
  const { application, first } = await start(t, { identify: () => 'ann' });
  const open = await application.add('static');
  for (const [from, to] of [[first, open], [open, first]]) {
    const user = await from.connect();
    await leave(user);
    assert.equal(await outcomeAt(to, user), 'auth');
  }
});

test('recovery needs identify, which is a function or "no-logins"', async (t) => {
  const { carillon } = (await start(t, { identify: 'no-logins' })).first;
  assert.throws(() => createAdapter(carillon, { identify: 'userId' }), { code: 'INVALID', message: /^identify is 'userId'; use a function/ });
  assert.throws(() => new Server({ connectionStateRecovery: {} }).adapter(createAdapter(carillon)), { code: 'INVALID', message: /needs the option identify/ });
});
