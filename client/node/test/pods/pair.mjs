// Two servers with recovery, between which a user moves.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { within } from '../../../../cluster-tests/compat/lib/wait.mjs';
import { synchronize } from '../../dist/adapter.js';
import { Application, leave, returnTo } from './application.mjs';
import { WAIT_MS_MAX } from './until.mjs';

export const socketOf = ({ io }, { client }) => io.of(client.nsp).sockets.get(client.id);

/** Connects a client again. Returns `recovered`, or the reason against it. */
export const outcomeAt = async (server, user) => ((await returnTo(server, user)) ? 'recovered' : server.reasons.at(-1));

/** As `outcomeAt`, for a session that is refused only after the middleware. That closes the connection, and a browser connects again. */
export async function refusalAt(server, user) {
  const { client } = user;
  client.io.uri = server.url;
  client.connect();
  const events = ['connect', 'disconnect'].map((event) => once(client, event).then(() => event));
  const first = await within('the server decides', Promise.race(events), WAIT_MS_MAX);
  assert.equal(first, 'disconnect', 'the server closes the connection');
  return outcomeAt(server, user);
}

export async function startPair(t, address, mode, more, recovery = {}) {
  const application = new Application(t, address, recovery);
  const [first, second] = [await application.add(mode, address, more), await application.add(mode, address, more)];
  await application.keepers();
  async function killFirst(user) {
    await synchronize(first.io);
    await Promise.all([application.kill(first), leave(user)]);
  }
  return { application, first, second, killFirst };
}

/** Takes the warnings of this process until the test ends. The result returns those with a code, each with its stack. */
export function recordWarnings(t) {
  const { mock } = t.mock.method(process, 'emitWarning', () => {});
  return (code) => mock.calls.flatMap(({ arguments: [text, options] }) => (options?.code === code ? `${text}\n${options.detail}` : []));
}
