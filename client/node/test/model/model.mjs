// One ideal server that never forgets. It says which events each session must get, and may get.

export class Model {
  sessions = [];
  /** The events of the current step. They race with a new session. */
  #inFlight = [];

  /** A session's `link` is `online`, `away`, or `moving` during a step that changes it. */
  open(id, server) {
    const session = { id, server, link: 'moving', isNew: true, isEnded: false, rooms: new Set([id]), changes: 0, rights: new Map() };
    for (const event of this.#inFlight) if (matches(session, event)) grant(session, event);
    this.sessions.push(session);
    return session;
  }

  emit(event) {
    this.#inFlight.push(event);
    for (const session of this.#select(event)) grant(session, event);
  }

  join(target) {
    for (const session of this.#select(target)) {
      if (!session.rooms.has(target.room)) session.changes += 1;
      session.rooms.add(target.room);
    }
  }

  leave(target) {
    for (const session of this.#select(target)) if (session.rooms.delete(target.room)) session.changes += 1;
  }

  /** Leaves all rooms but the session's own, and joins one. */
  leaveAll(target) {
    for (const session of this.#select(target)) {
      session.rooms = new Set([session.id, target.room]);
      session.changes += 1;
    }
  }

  kick(target) {
    for (const session of this.#select(target)) {
      session.isEnded = true;
      if (target.close && session.side) session.side.mustEnd = true;
    }
  }

  /** All servers have received all messages. */
  settle() {
    this.#inFlight = [];
    for (const session of this.sessions) session.isNew = false;
  }

  #select(target) {
    return this.sessions.filter((session) => !session.isEnded && matches(session, target));
  }
}

function matches({ rooms, server }, { to, except, local, sender }) {
  const isIn = (room) => rooms.has(room);
  return (to.length === 0 || to.some(isIn)) && !except.some(isIn) && (!local || server === sender);
}

function grant({ link, isNew, changes, rights }, event) {
  const isReplayable = !event.volatile && !event.local && !event.ack;
  const isDue = !isNew && (isReplayable || (link === 'online' && !event.volatile));
  if (isReplayable || link !== 'away') rights.set(event.number, { event, isDue, isReplayable, changes });
}
