// The steps of a program. A step that does not apply does nothing.

import { act, flow, send, senderOf, settle } from './actions.mjs';
import { connect } from './connect.mjs';
import { LATE_ROOM } from './handler.mjs';
import { side } from './side.mjs';

export const STEPS = { connect, send, break: sever, hang, quit, remount, finish, edit, side, gap, start, drain: stop, close: stop, kill: stop, killNode };

async function sever(world, step) {
  const user = world.user(step.user);
  hang(world, step);
  user.break();
  await disconnected(world, user);
}

function hang(world, step) {
  const user = world.user(step.user);
  user.hang();
  if (user.session) user.session.link = 'away';
}

async function quit(world, step) {
  const user = world.user(step.user);
  if (!signOut(user)) return;
  await disconnected(world, user);
  await world.fleet.barrier(user.session.server);
}

/** `disconnect().connect()`, as React does at each mount. */
async function remount(world, step) {
  const user = world.user(step.user);
  if (signOut(user)) await connect(world, { user: user.name, server: user.session.server.name });
}

function signOut({ client, session }) {
  if (!client.connected) return false;
  client.disconnect();
  session.isEnded = true;
  return true;
}

function disconnected({ patience }, { name, socket }) {
  return patience.until('stuck', `the socket of ${name} stays`, () => !socket?.connected);
}

/** The handler that has waited since the start of the session joins its room. If it comes too late, the session must end. */
async function finish(world, step) {
  const { session } = world.user(step.user);
  if (!session?.handler || world.fleet.find(session.firstServer.name) !== session.firstServer) return;
  const { handler } = session;
  session.handler = undefined;
  if (handler.socket.connected) world.model.join({ to: [session.id], except: [], room: LATE_ROOM });
  else session.isEnded = true;
  await world.patience.within('a late join', handler.finish());
  await world.fleet.barrier(session.firstServer);
}

/** An event handler changes `socket.data`. Nothing calls `synchronize` before the change is stored. */
async function edit(world, { user: name, waits = false }) {
  const { client, session } = world.user(name);
  // The data of a session that cannot be recovered is not stored.
  if (!client.connected || session.handler || session.server.hadGap || session.owner === undefined) return;
  const version = (session.version += 1);
  await world.patience.within('an edit', client.emitWithAck('edit', version, waits));
  await world.patience.until('data not stored', name, () => world.fleet.storedVersions.get(session.id) === version);
  await world.fleet.barrier(session.server);
}

/** A server misses the actions of another sender. */
async function gap(world, { server: name, from, actions }) {
  const { fleet, model } = world;
  const [{ carillon }, sender] = [await fleet.get(name), await senderOf(world, from)];
  if (sender.carillon === carillon) return;
  await fleet.keepersComplete();
  const deaf = fleet.servers.filter((server) => server.carillon === carillon);
  const hasOtherKeeper = fleet.keepers.some((server) => !deaf.includes(server));
  for (const server of deaf) server.hadGap = true;
  for (const session of model.sessions) {
    if (deaf.some((server) => server.current().sockets.has(session.id))) session.isEnded = true;
    if (!hasOtherKeeper) session.excuse = 'all keepers had a gap';
  }
  const results = await fleet.withGap(carillon, sender, () => actions.map((action) => act(world, sender, action)));
  await settle(world, sender, actions, results);
  await fleet.keepersComplete();
}

async function start({ fleet }, step) {
  await fleet.barrier(await fleet.get(step.server));
}

/** With `moveTo`, the users return there while their server still stops. */
async function stop(world, { do: how, server: name, moveTo = name, during }) {
  const { fleet, model, patience } = world;
  const server = fleet.find(name);
  if (!server) return;
  const sender = during && (await senderOf(world, during.from));
  if (moveTo !== name) await fleet.get(moveTo);
  await (how === 'kill' ? fleet.keepersComplete() : fleet.barriers());
  const isLast = how === 'kill' ? fleet.servers.every((other) => other === server) : await fleet.isAlone(server);
  const doomed = await startingAt(world, server);
  // They get events until a keeper ends them.
  for (const { session } of doomed) session.isNew = true;
  for (const session of model.sessions) {
    if (isLast) session.excuse = 'last server ended';
    if (how === 'kill' && server.current()?.sockets.has(session.id)) session.wasKilledWithoutRoom = session.rooms.size === 1;
  }
  const move = async (user) => {
    user.session.link = 'moving';
    await patience.until('stuck', `${user.name} stays at a stopped server`, () => !user.client.connected);
    // A kick that is still in flight would race with this return.
    if (moveTo !== name && !user.session.isEnded && !doomed.includes(user)) await connect(world, { user: user.name, server: moveTo });
  };
  const users = [...world.users.values()].filter(({ client, session }) => client.connected && session.server === server);
  await Promise.all([...users.map(move), fleet.stop(server, how), sender && sender !== server && flow(world, sender, during.actions)]);
  if (doomed.length === 0) return;
  for (const { session } of doomed) session.isEnded = true;
  await patience.until('not ended with its handler', () => doomed.map((user) => user.name).join(), () => doomed.every(({ client }) => !client.connected));
  await fleet.barriers();
}

/** The users whose session must end with a server, wherever they are: its handler has returned no promise, and may still be at work. */
async function startingAt({ users }, server) {
  const begun = [...users.values()].filter(({ session }) => session?.callback && !session.isEnded && session.firstServer === server);
  // The wait for one makes the others older.
  for (;;) {
    const startMs = performance.now();
    const areYoung = await Promise.all(begun.map(({ session }) => session.callback.isYoung()));
    if (performance.now() - startMs < 100) return begun.filter((_, index) => areYoung[index]);
  }
}

function killNode({ broker }, step) {
  broker.killNode?.(step.server);
}
