// Express with a queue or a limiter: `express-app.mjs URL PORT queue|limiter|cache`.

import { Queue, Worker } from 'bullmq';
import express from 'express';
import { rateLimit } from 'express-rate-limit';
import { Redis } from 'ioredis';
import { RedisStore } from 'rate-limit-redis';

const [url, port, kind] = process.argv.slice(2);
const report = (error) => console.error(error.message);
const app = express();

if (kind === 'queue') {
  const queue = new Queue('numbers', { connection: { url } }).on('error', report);
  new Worker('numbers', async ({ data }) => console.log(`${data.number}`), { connection: { url } }).on('error', report);
  app.get('/:number', async ({ params }, response) => response.send((await queue.add('print', params)).id));
} else if (kind === 'limiter') {
  const redis = new Redis(url).on('error', report);
  const store = new RedisStore({ sendCommand: (...words) => redis.call(...words) });
  app.get('/:number', rateLimit({ limit: 1_000_000, store }), (_, response) => response.send('allowed'));
} else {
  const redis = new Redis(url, { enableOfflineQueue: false, maxRetriesPerRequest: 0 }).on('error', report);
  app.get('/:number', async ({ params }, response) => response.send((await redis.get(params.number).catch(report)) ?? 'computed'));
}
app.listen(port, '127.0.0.1');
