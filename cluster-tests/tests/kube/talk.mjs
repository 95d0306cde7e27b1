// Users of the chat demo, each connected to its own instance like a page: one line of JSON for each line of input.
//
//   node talk.mjs FOLDER_OF_SOCKET_IO_CLIENT URL...
//
// In each round every user says something, and every user has to receive it. Messages that are refused, or lost while an instance
// reconnects to its broker, are sent again, as users would do.

import { randomUUID } from 'node:crypto';
import { createRequire } from 'node:module';
import { createInterface } from 'node:readline';

const [folder, ...urls] = process.argv.slice(2);
const { io } = createRequire(`${folder}/`)('socket.io-client');
const AGAIN_MS = 1_000;
const ROUND_MS_MAX = 120_000;

const people = urls.map((url, index) => {
  const person = { name: `person-${index + 1}`, socket: io(url), heard: new Map(), connects: 0 };
  const known = new Set();
  person.socket.on('message', ({ id, text }) => {
    // An instance may send a message to the broker again. Like the page, people know it by its id.
    if (!known.has(id)) person.heard.set(text, (person.heard.get(text) ?? 0) + 1);
    known.add(id);
  });
  person.socket.on('connect', async () => {
    person.connects += 1;
    await person.socket.timeout(5_000).emitWithAck('enter', { name: person.name, rooms: ['lobby'] });
    person.hasEntered = true;
  });
  return person;
});

let round = 0;
for await (const _ of createInterface({ input: process.stdin })) {
  round += 1;
  const late = setTimeout(() => {
    throw new Error(`round ${round} has not ended within ${ROUND_MS_MAX} ms`);
  }, ROUND_MS_MAX);
  await until(() => people.every(({ hasEntered }) => hasEntered));
  let attempts = 0;
  for (const person of people) attempts += await say(person, `${round} ${person.name}`);
  const twice = people.some(({ heard }) => [...heard.values()].some((times) => times > 1));
  const connects = Math.max(...people.map((person) => person.connects));
  clearTimeout(late);
  console.log(JSON.stringify({ round, attempts, twice, connects }));
}
process.exit(0);

/** Sends it until all have received it; returns the number of attempts. */
async function say(person, words) {
  for (let attempt = 1; ; attempt += 1) {
    const text = `${words} ${attempt}`;
    const answer = await person.socket.timeout(5_000).emitWithAck('say', { id: randomUUID(), room: 'lobby', text });
    if (answer.ok) {
      const all = until(() => people.every(({ heard }) => heard.has(text)));
      if (await Promise.race([all.then(() => true), pause(AGAIN_MS)])) return attempt;
    } else {
      await pause(AGAIN_MS);
    }
  }
}

function pause(ms) {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

async function until(isSo) {
  while (!isSo()) await pause(10);
}
