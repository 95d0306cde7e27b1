// Events and commands. Each is applied to the model and to a real sender.

import { setImmediate as nextTurn } from 'node:timers/promises';
import { dataOf } from './data.mjs';
import { argumentsOf } from './ledger.mjs';

const ACK_MS_MAX = 1_000;

/** `from` names a server, a worker, or a user for that user's server. */
export function senderOf({ fleet, users }, from) {
  if (typeof from === 'number' || ['worker', 'emitter', 'redisEmitter'].includes(from)) return fleet.get(from);
  return fleet.get(users.get(from)?.session?.server?.name ?? 0);
}

/** Runs all actions in one turn of the event loop. */
export async function send(world, { from, actions }) {
  const sender = await senderOf(world, from);
  await settle(world, sender, actions, actions.map((action) => act(world, sender, action)));
}

/** Runs one action in each turn while users move. It skips actions whose right result depends on where a user is at that moment. */
export async function flow(world, sender, actions) {
  const results = [];
  for (const action of actions) {
    await nextTurn();
    const isClear = !action.local && !action.socket && (action.do === 'emit' || action.to);
    if (isClear) results.push(act(world, sender, action));
  }
  await settle(world, sender, actions, results);
}

export async function settle({ fleet, patience }, sender, actions, results) {
  await patience.within('a join or an emitter', Promise.all(results));
  await fleet.barrier(sender);
  // Emitters lack `synchronize`, which waits for the subscriptions of new rooms.
  if (!sender.io && actions.some((action) => action.do === 'join')) await fleet.barriers();
}

export function act(world, sender, action) {
  const { model, users, ids } = world;
  const { socket, session } = users.get(action.socket) ?? {};
  if (action.socket && (!socket?.connected || session.isEnded || session.server !== sender)) return;
  if (!sender.io && (action.local || action.ack)) return;
  if (action.local && model.sessions.some(({ server, isEnded }) => !server && !isEnded)) return;
  if (action.do === 'leaveAll' && !socket) return;
  if (action.do === 'data') return socket && Object.assign(socket.data, dataOf((session.version += 1), world.program));

  const [to, except] = [action.to, action.except].map((names = []) => names.map((name) => ids.get(name) ?? name));
  const isDirect = socket && !action.broadcast;
  const selection = isDirect ? { to: [socket.id], except: [], local: false } : { to, except: socket ? [...except, socket.id] : except };
  const message = { ...action, ...selection, sender, number: (world.actions += 1) };
  model[action.do](message);

  let target = isDirect ? socket : (socket ?? sender.open()).to(to).except(except);
  if (message.local) target = target.local;
  if (action.do === 'emit') return emit(target, message);
  if (action.do === 'join') return isDirect ? socket.join(action.room) : target.socketsJoin(action.room);
  if (action.do === 'leaveAll') return changeRoom(socket, action.room);
  if (action.do === 'leave') return isDirect ? socket.leave(action.room) : target.socketsLeave(action.room);
  return isDirect ? socket.disconnect(action.close) : target.disconnectSockets(action.close);
}

function changeRoom(socket, room) {
  socket.leaveAll();
  socket.join(socket.id);
  return socket.join(room);
}

function emit(target, event) {
  const args = argumentsOf(event);
  const flagged = event.volatile ? target.volatile : target;
  const result = event.ack ? flagged.timeout(ACK_MS_MAX).emit(...args, () => {}) : flagged.emit(...args);
  if (event.mutate) args[1].state.isChanged = true;
  return result;
}
