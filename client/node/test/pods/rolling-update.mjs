// Replaces three servers one after the other, while a fourth one without users emits to their rooms.

import { eventually } from '../../../../cluster-tests/compat/lib/wait.mjs';
import { percentile, sum } from './figures.mjs';
import { Pod } from './pod.mjs';
import { until } from './until.mjs';
import { signIn } from './user.mjs';

const SERVERS = 3;

/** `before` and `after` are the settings of the pods. Events and users that are missing for `patienceMs` count as lost. */
export async function rollingUpdate({ before, after = before, userCount, rate, client, signal = 'SIGTERM', patienceMs = 30_000 }) {
  const [started, serving, users] = [[], [], []];
  const start = async (settings) => {
    const pod = await Pod.start({ ...settings, notesRole: signal === 'SIGKILL' });
    started.push(pod);
    return pod;
  };
  const awaitAll = (probe) => eventually('', () => users.every(probe), { timeoutMs: patienceMs }).catch(() => {});
  try {
    while (serving.length < SERVERS) serving.push(await start(before));
    const emitter = await start(after);
    await until('the servers know each other', async () => (await emitter.ask('serverCount')) === SERVERS + 1);
    let turn = 0;
    const balance = () => serving[(turn += 1) % serving.length].url;
    const rooms = await signIn(users, userCount, balance, client);

    const ticking = emitter.ask('tick', { rooms, rate });
    await until('events arrive', () => users.every((user) => user.received(emitter) > 0));
    for (let index = 0; index < SERVERS; index += 1) {
      const next = await start(after);
      await until('the new server is ready', async () => (await next.ask('serverCount')) >= SERVERS + 2);
      serving.push(next);
      const old = serving.shift();
      // Sessions survive a kill only at another keeper.
      if (await old.ask('isKeeper')) await until('another server is a keeper', async () => (await Promise.all([...serving, emitter].map((pod) => pod.ask('isKeeper')))).includes(true));
      await old.stop(signal);
      await awaitAll(({ socket }) => socket.connected && socket.io.uri !== old.url);
    }
    await emitter.ask('stopTicking');
    const emitted = await ticking;
    await awaitAll((user) => user.lost(emitter, emitted) === 0);
    return await resultOf(users, (user) => user.lost(emitter, emitted));
  } finally {
    for (const { socket } of users) socket.close();
    await Promise.all(started.map((pod) => pod.stop()));
  }
}

async function resultOf(users, lost) {
  const total = (of) => sum(users.map(of));
  const returns = users.flatMap((user) => user.returns);
  return {
    harm: {
      neverBack: total(({ socket }) => Number(!socket.connected)),
      lost: total(lost),
      doubled: total(({ doubled }) => doubled),
      reordered: total(({ reordered }) => reordered),
      signInsRepeated: total(({ signIns }) => signIns - 1),
      statesLost: (await Promise.all(users.map((user) => user.hasState()))).filter((isKept) => !isKept).length,
    },
    reconnects: returns.length,
    awayMs: [0.5, 0.99].map((share) => Math.round(percentile(users.map(({ longestAwayMs }) => longestAwayMs), share))),
    worstSecond: Math.max(...returns.map((from) => returns.filter((at) => at >= from && at < from + 1_000).length)),
  };
}

export const NO_HARM = { neverBack: 0, lost: 0, doubled: 0, reordered: 0, signInsRepeated: 0, statesLost: 0 };
