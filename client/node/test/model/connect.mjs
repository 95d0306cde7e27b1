// A user connects or returns, and the model judges the outcome.

import { inspect, isDeepStrictEqual } from 'node:util';
import { flow, senderOf } from './actions.mjs';
import { dataOf } from './data.mjs';
import { Fault } from './fault.mjs';
import { Ledger } from './ledger.mjs';

export async function connect(world, step) {
  const { fleet, patience } = world;
  const [user, server] = [world.user(step.user), await fleet.get(step.server)];
  const sender = step.during && (await senderOf(world, step.during.from));
  if (user.client.connected) user[step.hang ? 'hang' : 'break']();
  world.readInbox(user);
  if (step.lower !== undefined) user.lowerOffset(step.lower);
  if (step.login) user.credentials.change(step.login);
  const attempt = prepare(world, user, step, user.credentials.ownerIn(world.program));
  if (user.session) user.session.link = 'moving';
  user.socket = undefined;
  user.connect(server.url, attempt);

  const reach = (probe) => patience.until('stuck', `${user.name} gets no answer`, () => attempt.outcome || probe?.());
  if (attempt.isSlow) await reach(() => attempt.socket);
  const flowing = sender && flow(world, sender, step.during.actions).catch((error) => patience.fail(error));
  if (attempt.isSlow) await flowing;
  if (attempt.breaks !== 'middleware') attempt.release();
  if (attempt.breaks) {
    await reach(() => attempt.isSent && ({ request: true, middleware: attempt.socket, reply: attempt.isAccepted || user.session.isEnded })[attempt.breaks]);
    user[attempt.breaks === 'reply' ? 'hang' : 'break']();
    if (attempt.breaks === 'middleware') await patience.until('stuck', 'a connection stays open', () => attempt.socket?.conn.readyState !== 'open');
    attempt.release();
    // Either server may count as the last one now.
    user.session.server = undefined;
  } else {
    await reach();
    judge(world, user, server);
  }
  await flowing;
  await fleet.barrier(server);
  if (attempt.isRefused) await connect(world, { user: step.user, server: step.server, awaits: step.awaits });
}

/** The session of another person ends only when the middleware has named them. Until then, a kick of it closes the connection. */
function prepare({ attempts }, { session, ledger, isLowered, socket }, { reject, slow, breaks, awaits }, owner) {
  const hasSession = session && !session.isEnded;
  const isAlive = hasSession && owner !== undefined && owner === session.owner;
  const attempt = { number: attempts.length, oldSocket: socket, owner, hasSession, isAlive, isLowered, reject, awaits, isSlow: slow, breaks: isAlive && breaks, missed: ledger?.missing ?? [] };
  attempt.released = new Promise((resolve) => (attempt.release = resolve));
  attempts.push(attempt);
  return attempt;
}

function judge(world, user, server) {
  const { name, session, attempt } = user;
  const { outcome, socket } = attempt;
  const isKickedMeanwhile = attempt.hasSession && session.isEnded;
  if (outcome === 'recovered') {
    if (!attempt.isAlive) throw new Fault('ended session recovered', name);
    if (attempt.reject) throw new Fault('middleware skipped', name);
    if (session.handler?.isVisible) throw new Fault('recovered before the handler has finished', name);
    checkData(user, world.program);
    world.counts.recoveries += 1;
    Object.assign(session, { server, excuse: undefined, wasKilledWithoutRoom: false });
    user.socket = socket;
    return;
  }
  if (outcome !== 'new' && outcome !== 'rejected') {
    // The server has closed the connection of another person, whose browser then connects again.
    attempt.isRefused = attempt.hasSession && !attempt.isAlive && socket?.recovered && !isKickedMeanwhile;
    if (attempt.isRefused && user.inbox.length > 0) throw new Fault('event for another person', name);
    if (attempt.isRefused) session.isEnded = true;
    if (isKickedMeanwhile || attempt.isRefused) return user.break();
    throw new Fault('connection failed', `${name}: ${outcome}`);
  }
  const reason = world.fleet.reasons.get(socket.id);
  if (session && !reason) throw new Fault('no reason', name);
  if (attempt.isAlive && !isKickedMeanwhile && reason !== 'rejected') {
    const excuse = excuseOf(world, user, reason);
    if (!excuse) throw new Fault(kindOfLoss(user), `${name}, for the reason '${reason}'`);
    world.counts[`excused (${excuse})`] = (world.counts[`excused (${excuse})`] ?? 0) + 1;
  }
  if (session) session.isEnded = true;
  if (outcome === 'rejected') return;
  user.session = Object.assign(world.model.open(attempt.id, server), { owner: attempt.owner, version: 0, firstServer: server, handler: attempt.handler });
  if (attempt.handler && !attempt.handler.result) user.session.callback = attempt.handler;
  user.ledger = new Ledger(name, user.session);
  user.socket = socket;
  user.isLowered = false;
  attempt.missed = [];
}

function kindOfLoss({ offsets, attempt }) {
  if (offsets.length === 0) return 'not recovered before the first event';
  return attempt.oldSocket?.connected ? 'no takeover' : 'not recovered';
}

/** The only reasons for which a user may lose a session. */
function excuseOf({ broker, fleet }, { session, ledger, attempt }, reason) {
  if (reason === 'unfinished' && session.handler?.result) return 'unfinished handler';
  if (reason === 'unfinished' && session.callback && session.wasKilledWithoutRoom) return 'kill before the first room';
  if (reason === 'gap' && session.firstServer.hadGap) return 'began just after a gap';
  if (attempt.isLowered) return 'lowered offset';
  if (ledger.isTooFarBehind) return 'many changes of rooms';
  if (broker.name === 'redis' && fleet.hasRedisEmitter) return 'redis-emitter at Redis';
  return session.excuse;
}

/** Each step waits until `socket.data` is stored, so it is current even after a kill. */
function checkData({ name, session, attempt: { id, socket } }, program) {
  const { owner, user: _, ...data } = socket.data;
  if (id !== session.id || owner !== id || !isDeepStrictEqual(data, dataOf(session.version, program)))
    throw new Fault('wrong data', `${name} has ${inspect(socket.data)}, not version ${session.version} of ${session.id}`);
}
