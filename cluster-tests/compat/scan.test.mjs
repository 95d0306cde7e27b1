// SCAN with node-redis, as session stores use it to find their keys. Version 4 converts the cursor to a number.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { Broker } from './lib/broker.mjs';

let broker;
before(async () => (broker = await Broker.start()));
after(() => broker?.stop());

for (const module of ['redis4', 'redis5']) {
  test(`${module}: SCAN finds every key`, async () => {
    const { createClient } = await import(module);
    const client = await createClient({ url: broker.url }).connect();
    const keys = Array.from({ length: 1000 }, (_, number) => `${module}:${number}`);
    await Promise.all(keys.map((key) => client.set(key, 'value')));
    const found = [];
    for await (const some of client.scanIterator({ MATCH: `${module}:*` })) found.push(some);
    await client.quit();
    assert.deepEqual(new Set(found.flat()), new Set(keys));
  });
}
