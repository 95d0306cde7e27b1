// Publishers and subscribers that use ioredis like applications do, and record what they see for the check in
// cluster-tests/traffic/src/history; controlled by cluster-tests/src/ioredis.rs over standard input and output.
//
//   node history-clients.mjs '{"publishers": [{"publisher": 3, "module": "ioredis", "port": 6379}],
//                              "subscribers": [{"module": "ioredis6", "port": 6380, "pattern": "ne*"}], ...}'
//
// One line per event, with the time in nanoseconds of the monotonic clock, which all processes of a machine share. "quiet" on
// standard input stops publishing, "end" stops everything.
//
// ioredis reconnects and subscribes again by itself. It also sends unanswered commands again after a connection broke; this is
// disabled for publishers, because the message would be published twice, which the check correctly reports as a violation.

import { createRequire } from 'node:module';
import { createInterface } from 'node:readline';

const require = createRequire(import.meta.url);
const { publishers, subscribers, channel, everyMs, inFlightMax, payloadBytes } = JSON.parse(process.argv[2]);

/** Pause between two attempts; the default begins at 50 ms and grows. */
const RETRY_MS = 20;

const now = () => process.hrtime.bigint();
const note = (...words) => process.stdout.write(`${words.join(' ')}\n`);

function open({ module, port }, options) {
  const { Redis } = require(module);
  const client = new Redis({ host: '127.0.0.1', port, retryStrategy: () => RETRY_MS, ...options });
  client.on('error', () => {}); // each is followed by 'close' and another attempt
  return client;
}

let isQuiet = false;
const sending = publishers.map((plan) => {
  const client = open(plan, { autoResendUnfulfilledCommands: false, enableOfflineQueue: false });
  const { publisher } = plan;
  let connection = 0;
  let sequence = 0;
  let inFlight = 0;
  client.on('close', () => {
    note('hangup', publisher, connection, now());
    connection += 1;
  });
  const timer = setInterval(async () => {
    if (isQuiet || client.status !== 'ready' || inFlight >= inFlightMax) return;
    const own = sequence;
    sequence += 1;
    inFlight += 1;
    note('sent', publisher, own, connection, now());
    try {
      const receivers = await client.publish(channel, `${publisher}:${own}:`.padEnd(payloadBytes, '.'));
      note('answered', publisher, own, receivers, now());
    } catch (error) {
      // Anything else means that no answer arrived before the connection ended.
      if (error.name === 'ReplyError') note('refused', publisher, own, error.message);
    }
    inFlight -= 1;
  }, everyMs);
  return { client, timer, isDone: () => inFlight === 0 };
});

const listening = subscribers.map((plan, subscriber) => {
  const client = open(plan, {});
  const { pattern } = plan;
  let isConfirmed = false;
  client.on('connect', () => note('asked', subscriber, now()));
  client.on('ready', async () => {
    try {
      // Sent after ioredis has subscribed again on the same connection: when this is confirmed, the subscription is as well.
      await (pattern ? client.psubscribe(pattern) : client.subscribe(channel));
      note('confirmed', subscriber, now());
      isConfirmed = true;
    } catch {
      // The connection has ended meanwhile; the next one will be subscribed.
    }
  });
  const received = (payload) => {
    const [publisher, sequence] = payload.split(':', 2);
    note('received', subscriber, publisher, sequence, now());
  };
  if (pattern) client.on('pmessage', (_, __, payload) => received(payload));
  else client.on('message', (_, payload) => received(payload));
  client.on('close', () => {
    note('closed', subscriber, now());
    isConfirmed = false;
  });
  return { client, end: () => isConfirmed && note('end', subscriber, now()) };
});

for await (const line of createInterface({ input: process.stdin })) {
  if (line === 'quiet') {
    isQuiet = true;
    const timer = setInterval(() => {
      if (!sending.every(({ isDone }) => isDone())) return;
      clearInterval(timer);
      note('quiet');
    }, 5);
  }
  if (line === 'end') break;
}
// First all records, then the connections: how they end does not matter any more.
listening.forEach(({ end }) => end());
process.stdout.end(() => process.exit(0));
