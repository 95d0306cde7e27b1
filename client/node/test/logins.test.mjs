// A session continues for the same person, and for nobody else.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { after, before, describe, test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { Broker } from '../../../cluster-tests/compat/lib/broker.mjs';
import { createAdapter } from '../dist/adapter.js';
import { drain } from '../dist/index.js';
import { hang, leave, tell } from './pods/application.mjs';
import { outcomeAt, recordWarnings, socketOf, startPair } from './pods/pair.mjs';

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

async function start(t, { middleware, identify, skipMiddlewares = false }) {
  const pair = await startPair(t, broker.url, 'static', { adapter: { identify } }, { skipMiddlewares });
  for (const { io } of middleware ? [pair.first, pair.second] : []) io.use((socket, next) => next(void middleware(socket)));
  return pair;
}

/** Returns with each of the credentials. The user's private room must come back exactly with a recovery. */
async function outcomesOf(server, [start, ...logins]) {
  const optionsOf = ({ cookie, ...auth }) => ({ auth, extraHeaders: cookie ? { cookie } : {} });
  const [user, outcomes] = [await server.connectWith(optionsOf(start)), []];
  for (const { auth, extraHeaders } of logins.map(optionsOf)) {
    socketOf(server, user).join('private');
    await leave(user);
    server.io.to('private').emit('news', 'secret');
    [user.client.auth, user.client.io.opts.extraHeaders, user.news.length] = [auth, extraHeaders, 0];
    outcomes.push(await outcomeAt(server, user));
    await tell(server, 'public', user);
    const { rooms, handshake } = socketOf(server, user);
    const { offset: _, ...presented } = handshake.auth;
    const isRecovered = outcomes.at(-1) === 'recovered';
    assert.deepEqual([rooms.has('private'), user.news.includes('secret'), presented], [isRecovered, isRecovered, auth]);
  }
  // A socket that was only asked for its user leaves nothing behind.
  assert.equal(server.io.sockets.adapter.sids.size, 1);
  return outcomes;
}

const STYLES = {
  'claims in socket.data': { middleware: (socket) => (socket.data.user = verify(socket)), identify: (socket) => socket.data.user.sub },
  'an instance of a class': { middleware: (socket) => (socket.user = new Account(verify(socket).sub)), identify: (socket) => socket.user.name },
  'a check in the handler': { identify: (socket) => nextTurn().then(() => verify(socket).sub) },
  'frozen data': { middleware: (socket) => (socket.data = Object.freeze(verify(socket))), identify: (socket) => socket.data.sub },
  'skipped middleware': { middleware: (socket) => (socket.data.user = verify(socket)), identify: (socket) => socket.data.user.sub, skipMiddlewares: true },
  'a middleware that trusts old data': { middleware: (socket) => (socket.data.user ??= verify(socket).sub) },
  'a middleware that writes old data back': { middleware: (socket) => (socket.data.user = socket.data.user ?? verify(socket)), identify: (socket) => socket.data.user.sub },
  'a copy of the old user': { middleware: (socket) => (socket.user = structuredClone(socket.data).user ?? (socket.data.user = verify(socket).sub)) },
  'a constant for guests': { middleware: (socket) => (socket.data.user = verify(socket)), identify: (socket) => socket.data.user?.sub ?? 'guest', skipMiddlewares: true },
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
      assert.deepEqual(await outcomesOf((await start(t, style)).first, logins), ['auth', 'recovered']);
    });
  });
}

const BY_COOKIE = {
  'sets data': (socket) => (socket.data.user = cookieOf(socket)),
  'sets a property': (socket) => (socket.userId = cookieOf(socket)),
  'stores nothing for a guest': (socket) => cookieOf(socket) && (socket.data.user = cookieOf(socket)),
  'keeps a stored user': (socket) => (socket.data.username ??= cookieOf(socket)),
  'skips recovered sockets': (socket) => socket.recovered || (socket.data.user = cookieOf(socket)),
  'copies the data': (socket) => (socket.data = { ...socket.data, ...(cookieOf(socket) && { user: cookieOf(socket) }) }),
  'stores an instance': (socket) => (socket.user = cookieOf(socket) && Object.assign(new Account(), { id: cookieOf(socket) })),
};
for (const [what, middleware] of Object.entries(BY_COOKIE)) {
  test(`another cookie gets a new session if the middleware ${what}`, async (t) => {
    const logins = ['name=ann', 'name=ann; seen=1', 'name=bob', 'seen=2', 'seen=3', 'name=eve'].map((cookie) => ({ cookie }));
    assert.deepEqual(await outcomesOf((await start(t, { middleware })).first, logins), ['recovered', 'auth', 'auth', 'recovered', 'auth']);
  });
}

test('the middleware runs once, and sees the recovered socket', async (t) => {
  const seen = [];
  function middleware(socket) {
    seen.push(socket.recovered);
    socket.data.user = verify(socket);
    if (!socket.recovered) socket.data.isMuted = false;
  }
  const { first, second } = await start(t, { middleware, identify: (socket) => socket.data.user.sub });
  const user = await first.connectWith({ auth: { name: 'ann', iat: 1 } });
  Object.assign(user.socket.data, { isMuted: true, username: 'Annie' });
  await leave(user);
  user.client.auth.iat = 2;
  assert.equal(await outcomeAt(second, user), 'recovered');
  assert.deepEqual(socketOf(second, user).data, { user: { sub: 'ann', iat: 2 }, isMuted: true, username: 'Annie' });
  assert.deepEqual(seen, [false, true]);
});

test('the middleware of the next person leaves the old socket as it is', async (t) => {
  const { first } = await start(t, STYLES['claims in socket.data']);
  const user = await first.connectWith({ auth: { name: 'ann' } });
  const { data } = user.socket;
  await leave(user);
  user.client.auth.name = 'bob';
  assert.equal(await outcomeAt(first, user), 'auth');
  assert.equal(data.user.sub, 'ann');
});

test('the default tells the same name at two tenants apart', async (t) => {
  const { first } = await start(t, { middleware: (socket) => Object.assign(socket.data, { userId: 1, tenant: verify(socket).sub }) });
  assert.deepEqual(await outcomesOf(first, [{ name: 'a', iat: 1 }, { name: 'a', iat: 2 }, { name: 'b' }]), ['recovered', 'auth']);
});

test('a middleware can spare a recovered socket the check of its token', async (t) => {
  const [{ first }, used] = [await start(t, {}), new Set()];
  first.io.use((socket, next) => {
    if (socket.recovered) return next();
    if (used.has(socket.handshake.auth.iat)) return next(new Error('expired'));
    used.add(socket.handshake.auth.iat);
    socket.data.user = verify(socket).sub;
    return next();
  });
  const logins = [['ann', 1], ['ann', 1], ['ann', 2], ['ann', 2], ['bob', 3]].map(([name, iat]) => ({ name, iat }));
  assert.deepEqual(await outcomesOf(first, logins), ['recovered', 'recovered', 'recovered', 'auth']);
});

test('a spent token and a new cookie recover if no user is known', async (t) => {
  const [{ first }, tickets] = [await start(t, {}), new Set([1])];
  first.io.use((socket, next) => next(socket.recovered || tickets.delete(socket.handshake.auth.ticket) ? undefined : new Error('spent')));
  const logins = ['seen=1', 'seen=2', 'seen=3'].map((cookie) => ({ ticket: 1, cookie }));
  assert.deepEqual(await outcomesOf(first, logins), ['recovered', 'recovered']);
});

test('a name that a handler has stored is no login', async (t) => {
  const { first, second } = await start(t, { middleware: () => {} });
  const user = await first.connect();
  user.socket.data.username = 'Annie';
  await leave(user);
  assert.equal(await outcomeAt(second, user), 'recovered');
  assert.deepEqual(socketOf(second, user).data, { username: 'Annie' });
});

test('a rejection of the second socket ends the session', async (t) => {
  const { first } = await start(t, { identify: (socket) => socket.data.user, skipMiddlewares: true });
  first.io.use((socket, next) => {
    socket.data.user = socket.handshake.auth.name;
    next(socket.data.user ? undefined : new Error('please log in'));
  });
  const user = await first.connectWith({ auth: { name: 'ann' } });
  await leave(user);
  user.client.auth = {};
  assert.equal((await once(user.client.connect(), 'connect_error'))[0].message, 'please log in');
  assert.equal(first.io.sockets.adapter.sids.size, 0);
  user.client.auth = { name: 'ann' };
  assert.equal(await outcomeAt(first, user), 'rejected');
});

const TOKENS = [1, 2, 3].map((iat) => ({ name: 'ann', iat }));
const COOKIES = ['name=ann', 'name=bob', 'name=eve'].map((cookie) => ({ cookie }));
const SAME_COOKIE = COOKIES.map(() => ({ cookie: 'sid=1' }));
const DOUBTS = {
  'claims without identify': [{ middleware: STYLES['claims in socket.data'].middleware }, TOKENS, 'auth', /identify: \(socket\)/],
  'an instance without identify': [{ middleware: STYLES['an instance of a class'].middleware }, TOKENS, 'auth', /identify: \(socket\)/],
  'a middleware that stores no user': [{ middleware: (socket) => (socket.data.language = 'en') }, TOKENS, 'auth', /identify: \(socket\)/],
  'other cookies without any user': [{}, COOKIES, 'recovered', /cookies.*another person.*identify: \(socket\)/],
  'the same cookie without any user': [{}, SAME_COOKIE, 'recovered', /cookies.*another person.*identify: \(socket\)/],
  'the same cookie of a guest': [{ identify: () => undefined }, SAME_COOKIE, 'recovered', /cookies.*another person.*return a constant/],
  'other cookies of a guest': [{ identify: () => undefined }, COOKIES, 'auth', /no id for them.*return a constant/],
  'an identify that needs the handler': [{ identify: (socket) => socket.data.user.id }, SAME_COOKIE, 'auth', /failed with "Cannot read.*before your handler/],
  'an identify that returns NaN': [{ identify: (socket) => Number(cookieOf(socket)) }, COOKIES, 'auth', /is NaN; return a string or a number/],
  'an identify that returns the claims': [{ identify: verify }, TOKENS, 'auth', /of the type object; return a string or a number/],
};
for (const [what, [style, logins, outcome, text]] of Object.entries(DOUBTS)) {
  test(`one warning for ${what}`, async (t) => {
    const warnings = recordWarnings(t);
    assert.deepEqual(await outcomesOf((await start(t, style)).first, logins), [outcome, outcome]);
    assert.deepEqual(warnings('CARILLON_UNKNOWN_USER').map((warning) => text.test(warning)), [true]);
  });
}

test('no warning if identify names another user, or refuses a token', async (t) => {
  const warnings = recordWarnings(t);
  const { first } = await start(t, STYLES['a check in the handler']);
  assert.deepEqual(await outcomesOf(first, [{ name: 'ann' }, { name: 'bob' }, {}]), ['auth', 'auth']);
  assert.deepEqual(warnings('CARILLON_UNKNOWN_USER'), []);
});

test('an id can be an object whose JSON is a string', async (t) => {
  const { first } = await start(t, { identify: (socket) => new URL(`user:${cookieOf(socket)}`) });
  const logins = ['name=ann', 'name=ann; seen=1', 'name=bob'].map((cookie) => ({ cookie }));
  assert.deepEqual(await outcomesOf(first, logins), ['recovered', 'auth']);
});

test('middleware that recovered users skip gets one warning', async (t) => {
  const warnings = recordWarnings(t);
  for (const [skipMiddlewares, count] of [[false, 0], [true, 1]]) {
    const { first } = await start(t, { middleware: () => {}, skipMiddlewares });
    await first.connect();
    await first.connect();
    assert.equal(warnings('CARILLON_SKIPPED_MIDDLEWARE').length, count);
  }
});

test('identify must be a function', async (t) => {
  const { first } = await start(t, {});
  assert.throws(() => createAdapter(first.carillon, { identify: 'userId' }), { code: 'INVALID', message: /^identify is 'userId'; use a function/ });
});
