// Random programs. Each uses a random half of the features, so that rare combinations get many steps (Groce et al., "Swarm Testing").

import { randomFrom } from '../lib/random.mjs';

export const ROOMS = ['red', 'green', 'blue'];
const USERS = ['ann', 'bob', 'eve'];
const WORKERS = ['worker', 'emitter', 'redisEmitter'];
export const FEATURES = [
  ...WORKERS,
  ...['child', 'twins', 'skipMiddlewares', 'polling', 'noLogins', 'lazy'],
  ...['hang', 'quit', 'remount', 'drain', 'close', 'kill', 'killNode', 'gap'],
  ...['awaits', 'finish', 'leaveAll', 'login', 'edit', 'side', 'values'],
  ...['reject', 'slow', 'lower', 'breaks', 'during', 'burst', 'commands', 'kick', 'data'],
  ...['except', 'volatile', 'local', 'ack', 'binary', 'mutate', 'text', 'large'],
];

export function generate(seed, mode, without = []) {
  const random = randomFrom(seed);
  const absent = new Set([...FEATURES.filter(() => random(2)), ...without]);
  const pick = (list) => list[random(list.length)];
  const choose = (names) => pick(names.filter((name) => !absent.has(name)));
  const some = (most, make) => Array.from({ length: 1 + random(most) }, make);
  const option = (name, oneIn, make = () => true) => (!absent.has(name) && random(oneIn) === 0 ? { [name]: make() } : {});
  const flags = (oneIn, ...names) => Object.assign({}, ...names.map((name) => option(name, oneIn)));

  const [users, rooms, servers] = [USERS.slice(0, 1 + random(3)), ROOMS.slice(0, 1 + random(3)), 2 + random(3)];
  const targets = () => some(random(3) ? 1 : 3, () => pick(random(4) ? rooms : users));
  const selection = () => ({ ...(random(3) ? { to: targets() } : {}), ...option('except', 4, targets), ...flags(6, 'local') });

  function action(from) {
    const socket = users.includes(from) && random(4) ? { socket: from } : undefined;
    if (random(2) || (!socket && absent.has('commands'))) {
      const target = socket && random(2) ? socket : { ...(socket && { ...socket, broadcast: true }), ...selection() };
      return { do: 'emit', ...target, ...flags(6, 'volatile', 'ack', 'large'), ...flags(3, 'binary', 'mutate', 'text') };
    }
    const name = choose(['join', 'join', 'join', 'leave', 'leave', 'kick', ...(socket ? ['data', 'leaveAll'] : ['leave'])]);
    const details = { kick: { close: random(2) === 0 }, data: {} }[name] ?? { room: pick(rooms) };
    return { do: name, ...(socket ?? selection()), ...details };
  }

  function burst(most) {
    const from = choose([pick(users), pick(users), random(servers), random(servers), ...WORKERS]);
    return { from, actions: some(most, () => action(from)) };
  }

  const handler = () => option('awaits', 2, () => pick(['promise', 'callback']));

  function step() {
    const [user, server, during] = [pick(users), random(servers), option('during', 2, () => burst(10))];
    if (random(2)) return { do: 'send', ...burst(absent.has('burst') ? 1 : 5) };
    if (random(5) === 0) {
      const name = choose(['start', 'drain', 'close', 'kill', 'killNode', 'gap']);
      if (name === 'gap') return { do: name, server, ...burst(5) };
      return ['start', 'killNode'].includes(name) ? { do: name, server } : { do: name, server, ...option('moveTo', 2, () => random(servers)), ...during };
    }
    if (!absent.has('edit') && random(12) === 0) return { do: 'edit', user, ...flags(3, 'waits') };
    if (!absent.has('side') && random(8) === 0) return { do: 'side', user };
    if (random(2)) return { do: choose(['break', 'break', 'hang', 'hang', 'quit', 'remount', 'finish', 'finish']), user };
    const trouble = pick([
      option('reject', 2),
      option('lower', 2, () => random(8)),
      option('breaks', 2, () => pick(['request', 'middleware', 'reply'])),
      option('login', 2, () => pick(['token', 'token', 'account', 'cookie', 'logout'])),
    ]);
    return { do: 'connect', user, server, ...flags(2, 'hang', 'slow'), ...handler(), ...trouble, ...during };
  }

  const arrivals = users.map((user) => ({ do: 'connect', user, server: random(servers), ...handler() }));
  return { mode, ...flags(1, 'child', 'twins', 'skipMiddlewares', 'values'), ...flags(2, 'polling', 'noLogins', 'lazy'), steps: [...arrivals, ...some(50, step)] };
}
