// In each application, a user at one server says numbers, and a user at another server counts them. For each line of input, waits
// until a new number has crossed each application, and prints the counts as a line of JSON.
//
//   node users.mjs '[{"NAME": ["HOST:PORT", "HOST:PORT"]}, ...]' INTERVAL_MS

import { randomUUID } from 'node:crypto';
import { statSync } from 'node:fs';
import { createRequire } from 'node:module';
import { createInterface } from 'node:readline';
import { setTimeout as pause } from 'node:timers/promises';
import { Tally } from '../../compat/lib/tally.mjs';

statSync('/run/carillon-kubernetes'); // Outside of the test's cluster, the addresses could lead anywhere.
const { io } = createRequire(new URL('../../compat/', import.meta.url))('socket.io-client');
const INTERVAL_MS = Number(process.argv[3]);
const PATIENCE_MS = 90_000;
// A server that handles one event at a time falls behind on a busy machine. The speaker's answer to a ping waits behind that backlog.
const UNANSWERED_MAX = 40;

async function enter(name, address, room) {
  const socket = io(`http://${address}`, { transports: ['websocket'], forceNew: true });
  socket.on('disconnect', (reason) => {
    throw new Error(`a user of ${name} has lost its server: ${reason}`);
  });
  await socket.timeout(PATIENCE_MS).emitWithAck('enter', { name: 'user', rooms: [room] });
  return socket;
}

/** Returns the function that counts. */
async function converse([name, addresses], index) {
  const room = `room-${index}`;
  const [speaker, listener] = await Promise.all(addresses.map((address) => enter(name, address, room)));
  const refused = new Set();
  const heard = new Tally();
  const count = { sent: 0, pauseMs: 0 };
  let answered = 0;
  let heardAt;

  setInterval(() => {
    if (count.sent - answered >= UNANSWERED_MAX) return;
    const number = ++count.sent;
    speaker.emit('say', { id: randomUUID(), room, text: String(number) }, ({ ok }) => {
      answered++;
      if (!ok) refused.add(number);
    });
  }, INTERVAL_MS);
  listener.on('message', ({ text }) => {
    const now = Math.round(performance.now());
    heard.add(Number(text));
    count.pauseMs = Math.max(count.pauseMs, now - (heardAt ?? now));
    heardAt = now;
  });

  const hasHeardAfter = (number) => heard.highest > number;
  return async () => {
    const [{ sent }, start] = [count, performance.now()];
    while (!hasHeardAfter(sent)) {
      if (performance.now() - start > PATIENCE_MS) throw new Error(`no event has crossed ${name} for ${PATIENCE_MS} ms`);
      await pause(100);
    }
    // From the first number that arrived: before it, the server may not have subscribed yet.
    const lost = heard.missing(Math.min(...heard.seen), heard.highest).filter((number) => !refused.has(number)).length;
    const result = { ...count, lost, twice: heard.doubled.length, reordered: heard.reordered.length };
    count.pauseMs = 0;
    return [name, result];
  };
}

const counters = await Promise.all(JSON.parse(process.argv[2]).flatMap(Object.entries).map(converse));
for await (const _ of createInterface({ input: process.stdin })) {
  console.log(JSON.stringify(Object.fromEntries(await Promise.all(counters.map((count) => count())))));
}
process.exit(0);
