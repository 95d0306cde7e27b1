// Takes a session for this server. If another connection still holds it, that one ends first.

import { resultWithin } from '../../deadline.js';
import type { Context } from './context.js';
import type { Keepers } from './keepers.js';
import { isBehindAtBroker } from './position.js';
import type { Refusal } from './protocol.js';
import type { StoredSession } from './session.js';
import type { Claim, Holder } from './sessions.js';
import { takeTurn } from './turns.js';

/** A holder counts as silent after this time: without a connection to the broker, and with one. Its host may have died. */
const ABSENT_MS = 200;
const SILENT_MS = 2_000;

type Found = StoredSession | Holder | Refusal;

/** `request` collects the servers that were asked. While `isWanted`, the client is still waiting. */
export async function claim(context: Context, keepers: Keepers, request: Claim, isWanted: () => boolean): Promise<StoredSession | Refusal> {
  // Without a broker, this server cannot know what has happened to the users of others.
  const { wire } = context;
  if (!wire.isConnected && keepers.recorder?.keeper?.sessions.get(request.pid, Date.now())?.owner !== wire.uid) return 'later';
  const ask = () => (isWanted() ? askKeepers(context, keepers, request) : 'later');
  const found = await ask();
  return isHolder(found) ? takeFromHolders(context, request, found, ask, isWanted) : found;
}

async function askKeepers({ calls, peers, progress }: Context, keepers: Keepers, { pid, released, silent }: Claim): Promise<Found> {
  // The users of a killed server need not find out about it one by one.
  const absent = peers.absent(ABSENT_MS);
  const found = await calls.askAny(keepers.ready(), 'claim', { pid, released, silent: silent.concat(absent) });
  if (typeof found === 'string' || 'holder' in found) return found;
  const { stay } = found.session;
  // If that server is alive, it gets this when it resumes.
  if (absent.includes(stay.server)) calls.tell(stay.server, 'release', { pid, turn: stay.turn });
  return (await progress.reach((own) => !isBehindAtBroker(own, found.position))) ? found.session : 'later';
}

async function takeFromHolders(
  context: Context,
  request: Claim,
  found: Found,
  ask: () => Promise<Found> | Found,
  isWanted: () => boolean,
): Promise<StoredSession | Refusal> {
  for (const asked = new Set<string>(); isHolder(found); found = await ask()) {
    if (asked.has(found.holder) || !isWanted()) return 'later';
    asked.add(found.holder);
    const outcome = await askToRelease(context, request.pid, found.holder);
    await takeTurn();
    // The silence can also be that of this server's own connection.
    if (outcome === 'silent' && !(await hearsBroker(context))) return 'later';
    request[outcome].push(found.holder);
  }
  return found;
}

function isHolder(found: Found): found is Holder {
  return typeof found === 'object' && 'holder' in found;
}

function hearsBroker({ progress }: Context): Promise<boolean | undefined> {
  const heard = progress.refresh().then(() => true);
  return resultWithin(SILENT_MS, heard);
}

async function askToRelease({ calls, peers, wire }: Context, pid: string, holder: string): Promise<'released' | 'silent'> {
  // This server has released the session before the claim.
  if (holder === wire.uid) return 'released';
  const isAbsent = () =>
    peers.present().then(
      (present) => !present.has(holder),
      () => false,
    );
  const answer = calls.ask(holder, 'release', { pid });
  const late = () => Promise.race([answer, isAbsent().then((absent) => (absent ? undefined : answer))]);
  const result = (await resultWithin(ABSENT_MS, answer)) ?? (await resultWithin(SILENT_MS - ABSENT_MS, late()));
  return result === true ? 'released' : 'silent';
}
