// Takes a session for this server. If another connection still holds it, that one ends first.

import { setTimeout as pause } from 'node:timers/promises';
import { resultWithin } from '../../deadline.js';
import type { Context } from './context.js';
import type { Keepers } from './keepers.js';
import { isBehindAtBroker } from './position.js';
import type { Refusal } from './protocol.js';
import type { Session } from './session.js';
import type { Claim, Holder } from './sessions.js';
import { takeTurn } from './turns.js';

/** A holder counts as silent after this time: without a connection to the broker, and with one. Its host may have died. */
const ABSENT_MS = 200;
const SILENT_MS = 2_000;
/** An old server cannot release a session, but its report of the end may be on its way. */
const OLD_PAUSE_MS = 50;

/** `request` collects the servers that were asked. While `isWanted`, the client is still waiting. */
export async function claim(context: Context, keepers: Keepers, request: Claim, isWanted: () => boolean): Promise<Session | Refusal> {
  const { calls, peers, progress, wire } = context;
  // Without a broker, this server cannot know what has happened to the users of others.
  if (!wire.isConnected && keepers.recorder?.keeper?.sessions.get(request.pid, Date.now())?.owner !== wire.uid) return 'later';
  const end = performance.now() + SILENT_MS;
  for (const asked = new Set<string>(); isWanted();) {
    // The users of a killed server need not find out about it one by one.
    const absent = peers.absent(ABSENT_MS);
    const found = await calls.askAny(
      keepers.ready(),
      'claim',
      { pid: request.pid, released: request.released, silent: request.silent.concat(absent) },
      () => void keepers.check(),
    );
    if (typeof found === 'string') return found;
    if ('session' in found) {
      const { pid, stay } = found.session;
      // If that server is alive, it gets this when it resumes.
      if (stay && absent.includes(stay.server)) calls.tell(stay.server, 'release', { pid, turn: stay.turn });
      return (await progress.reach((own) => !isBehindAtBroker(own, found.position))) ? found.session : 'later';
    }
    if (asked.has(found.holder) || !isWanted()) break;
    if (!found.isOld) asked.add(found.holder);
    const outcome = await askToRelease(context, request.pid, found);
    await takeTurn();
    // The silence can also be that of this server's own connection.
    if (outcome === 'silent' && !(await hearsBroker(context))) break;
    if (outcome) request[outcome].push(found.holder);
    else if (performance.now() > end) return 'timeout';
    else await pause(OLD_PAUSE_MS);
  }
  return 'later';
}

function hearsBroker({ progress }: Context): Promise<boolean | undefined> {
  const heard = progress.refresh().then(() => true);
  return resultWithin(SILENT_MS, heard);
}

async function askToRelease(
  { calls, peers, wire }: Context,
  pid: string,
  { holder, isOld }: Holder,
): Promise<'released' | 'silent' | undefined> {
  // It has released the session before the claim.
  if (holder === wire.uid) return 'released';
  const isAbsent = () =>
    peers.present().then(
      (present) => !present.has(holder),
      () => false,
    );
  if (isOld) return (await resultWithin(SILENT_MS, isAbsent())) ? 'silent' : undefined;
  const answer = calls.ask(holder, 'release', { pid });
  const late = () => Promise.race([answer, isAbsent().then((absent) => (absent ? undefined : answer))]);
  const result = (await resultWithin(ABSENT_MS, answer)) ?? (await resultWithin(SILENT_MS - ABSENT_MS, late()));
  return result === true ? 'released' : 'silent';
}
