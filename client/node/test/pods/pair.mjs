// Two servers with recovery, between which a user moves.

import { synchronize } from '../../dist/adapter.js';
import { Application, leave, returnTo } from './application.mjs';

export const socketOf = ({ io }, { client }) => io.of(client.nsp).sockets.get(client.id);

/** Connects a client again. Returns `recovered`, or the reason against it. */
export const outcomeAt = async (server, user) => ((await returnTo(server, user)) ? 'recovered' : server.reasons.at(-1));

export async function startPair(t, address, mode, more, recovery = { skipMiddlewares: false }) {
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
