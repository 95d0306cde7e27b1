// A second namespace on the connection of a user. A kick that closes the connection must end its session, and nothing else may.

import { once } from 'node:events';
import { io } from 'socket.io-client';
import { Fault } from './fault.mjs';

export const SIDE = '/side';
const CONNECT = 0;

/** With a raw packet, so that the client does not return to it by itself. */
export async function side({ fleet, patience, users }, step) {
  const { client, session } = users.get(step.user) ?? {};
  if (!client?.connected || session.side || session.handler) return;
  const opened = new Promise((resolve) => client.io.on('packet', ({ nsp, data }) => nsp === SIDE && resolve(data)));
  client.io._packet({ type: CONNECT, nsp: SIDE, data: {} });
  const { sid, pid } = await patience.within('a second namespace', opened);
  session.side = { sid, pid, headers: client.io.opts.extraHeaders, mustEnd: false };
  await fleet.barrier(session.server);
  await fleet.sideBarriers();
}

/** At the end of a program, each of these sessions returns. */
export async function checkSides({ fleet, model, patience }) {
  for (const { id, side: session, isEnded, excuse } of model.sessions) {
    if (!session) continue;
    const { url } = await fleet.get(0);
    await fleet.barriers();
    await fleet.sideBarriers();
    const client = io(url + SIDE, { transports: ['websocket'], forceNew: true, reconnection: false, auth: { pid: session.pid }, extraHeaders: session.headers });
    try {
      await patience.within('a return to the second namespace', once(client, 'connect'));
      if (client.id === session.sid && session.mustEnd && !excuse) throw new Fault('second namespace recovered after a kick', id);
      if (!isEnded && fleet.reasons.get(client.id) === 'disconnected') throw new Fault('second namespace ended without a kick', id);
    } finally {
      client.close();
    }
  }
}
