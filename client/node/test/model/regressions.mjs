// Shrunk programs that have found a fault, by the behaviour that they hold. Each runs in both modes.

const connect = (server, options) => ({ do: 'connect', user: 'ann', server, ...options });
const start = (server) => ({ do: 'start', server });
const send = (from, ...actions) => ({ do: 'send', from, actions });
const gap = (server, from, ...actions) => ({ do: 'gap', server, from, actions });
const [away, remount] = ['break', 'remount'].map((name) => ({ do: name, user: 'ann' }));
const [join, leave] = ['join', 'leave'].map((name) => ({ do: name, room: 'red' }));
const emit = { do: 'emit' };
const emitToRoom = { do: 'emit', to: ['red'] };

export const REGRESSIONS = {
  'a reopened namespace hears other servers': { child: true, steps: [connect(0), send(1, emit), remount] },
  'two servers on one client both hear events': { twins: true, steps: [connect(0), send(1, emit)] },
  'a rejection ends the session': { steps: [connect(1), send(1, emit), connect(0, { reject: true })] },
  'a rejected user gets no event': { steps: [connect(1), send(0, emit), connect(0, { reject: true, during: { from: 1, actions: [emit] } })] },
  'socketsLeave applies to a user who is away': { steps: [connect(1), send(1, emit, join), away, send(1, leave)] },
  'disconnectSockets applies to a user who is away': { steps: [connect(1), send(1, emit), away, send(1, { do: 'kick' })] },
  'events from before a join are not replayed': { steps: [connect(1), send(1, emit), send(2, emitToRoom), send(1, join), connect(0)] },
  'events from before a session are not replayed': { steps: [connect(0), send(0, emit), { do: 'quit', user: 'ann' }, send(1, emit), connect(0), connect(1)] },
  'an object is replayed as it was emitted': { steps: [connect(0), send(1, emit), away, send(0, { ...emit, mutate: true })] },
  'events of a worker are replayed': { steps: [connect(0), send(0, emit), away, send('worker', emit)] },
  'a return takes over a hanging connection': { steps: [connect(0), send(0, emit), connect(1, { hang: true })] },
  'a user without an event recovers': { steps: [connect(1), connect(0)] },
  'the only keeper drains to a new server': { steps: [connect(1), { do: 'drain', server: 1, moveTo: 0, during: { from: 0, actions: Array(6).fill(emit) } }] },
  'an unfinished handler prevents a recovery': { steps: [connect(1, { awaits: 'promise' }), connect(0)] },
  'a late join ends the session at another server': { steps: [connect(1, { awaits: 'callback' }), connect(0)] },
  'leaveAll disconnects nobody': { steps: [connect(1), send('ann', { do: 'leaveAll', socket: 'ann', room: 'red' }), connect(0)] },
  'a gap ends the sessions of its server': { steps: [connect(1), send(0, join), gap(1, 0, emit, leave)] },
  'another account gets a new session': { steps: [connect(1), connect(0, { login: 'token' }), connect(1, { login: 'account' })] },
  'another cookie gets a new session': { steps: [connect(1), connect(0, { login: 'cookie' })] },
  'a guest does not get the session of a user': { steps: [connect(1), connect(0, { login: 'logout' })] },
  'a user does not get the session of a guest': { lazy: true, steps: [connect(1, { login: 'logout' }), connect(1, { login: 'cookie' })] },
  'a guest does not get the session of a guest': { steps: [connect(1, { login: 'logout' }), connect(0)] },
  'a rejection applies in spite of skipMiddlewares': { skipMiddlewares: true, steps: [connect(1), connect(0, { reject: true })] },
  'a guest connects after a kick of the previous user': {
    steps: [connect(1), send(1, join), connect(0, { login: 'logout', slow: true, during: { from: 1, actions: [{ do: 'kick', to: ['red'] }] } }), connect(0)],
  },
  'data that a handler has changed survives a kill': { steps: [connect(1), { do: 'edit', user: 'ann', waits: true }, { do: 'kill', server: 1, moveTo: 0 }] },
  'a kill ends a session whose callback may not have joined yet': {
    steps: [connect(1, { awaits: 'callback' }), send(1, join, emit), { do: 'kill', server: 1, moveTo: 0 }],
  },
  'a close ends such a session at another server': { steps: [connect(1, { awaits: 'callback' }), connect(0), { do: 'close', server: 1 }] },
  'after a gap, a close ends an absent user\'s unfinished session': {
    steps: [connect(2, { awaits: 'callback' }), connect(0, { breaks: 'request' }), gap(2, 'ann', leave), { do: 'close', server: 2 }],
  },
  'a kill after a gap ends such a session at another server': {
    steps: [connect(1, { awaits: 'callback' }), connect(0), gap(1, 0), { do: 'kill', server: 1 }],
  },
  // The first gap lets 2 and 3 become the keepers before the others start.
  'a close ends such a session after a gap of all keepers': {
    twins: true,
    steps: [start(2), start(3), gap(2, 'emitter'), connect(0, { awaits: 'callback' }), connect(1), gap(2, 1), { do: 'close', server: 0 }],
  },
  'a kick after a kill ends the second namespace': {
    steps: [start(0), connect(1), { do: 'side', user: 'ann' }, { do: 'kill', server: 1 }, send(0, join, { do: 'kick', to: ['red'], close: true })],
  },
  'a kick ends a second namespace that has not returned yet': {
    steps: [connect(1), { do: 'side', user: 'ann' }, connect(0), send('ann', { do: 'kick', socket: 'ann', close: true })],
  },
  'values that JSON would change survive a kill': {
    values: true,
    steps: [connect(1), send('ann', { do: 'data', socket: 'ann' }), { do: 'kill', server: 1, moveTo: 0 }],
  },
  'a local command applies in a reopened namespace': {
    child: true,
    steps: [connect(0, { user: 'bob' }), connect(2, { user: 'eve' }), connect(1), away, send(1, { ...join, local: true })],
  },
};
