// The user that SECURITY.md creates for Socket.IO's adapters: every adapter works with its permissions, and it can do
// nothing else.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { after, before, describe, test } from 'node:test';
import { features } from './features/all.mjs';
import { Broker } from './lib/broker.mjs';
import { clientById } from './lib/clients.mjs';
import { leave, recover } from './lib/recovery.mjs';
import { RespConnection } from './lib/resp.mjs';
import { TwoServers } from './lib/two-servers.mjs';

const page = readFileSync(new URL('../../SECURITY.md', import.meta.url), 'utf8');
const rule = /^ACL SETUSER (?<name>\S+) on >(?<password>\S+) .*$/m.exec(page);

let broker;
before(async () => {
  broker = await Broker.start();
  await broker.command(...rule[0].split(' '));
  process.env.BROKER_USERNAME = rule.groups.name;
  process.env.BROKER_PASSWORD = rule.groups.password;
});
after(() => broker?.stop());

for (const [id, mode] of [
  ['ioredis6', 'classic'],
  ['redis6', 'classic'],
  ['ioredis6', 'sharded dynamic'],
  ['ioredis6', 'streams'],
  ['redis6', 'streams'],
]) {
  describe(`${id}, ${mode}`, () => {
    let stage;
    after(async () => {
      delete process.env.RECOVERY;
      await stage?.stop();
    });

    test('two servers find each other', async () => {
      if (mode === 'streams') process.env.RECOVERY = '1';
      stage = await TwoServers.start(broker, clientById(id), mode, 'socket.io');
    });
    for (const [feature, run] of Object.entries(features)) test(feature, () => run(stage));
    if (mode === 'streams') {
      test('a client recovers its state', async () => {
        const client = stage.a1;
        await stage.A.ask('emit', { event: 'before', args: [] });
        await client.got('before');
        await leave(stage, client);
        await recover(client, stage.B);
      });
    }
    test('all server processes are still running', () => stage.assertUnharmed());
  });
}

test('it may not reach other channels or other clients', async () => {
  const connection = await RespConnection.open(broker.port);
  await connection.command('AUTH', rule.groups.name, rule.groups.password);
  for (const words of [
    ['PUBLISH', 'other', 'x'],
    ['PSUBSCRIBE', '*'],
    ['SET', 'other', 'x'],
    ['DEL', 'socket.io'],
    ['CLIENT', 'KILL', 'TYPE', 'normal'],
    ['CLIENT', 'PAUSE', '1000'],
    ['CLIENT', 'LIST'],
    ['ACL', 'LIST'],
    ['CONFIG', 'GET', '*'],
  ]) {
    await assert.rejects(connection.command(...words), /NOPERM/, words.join(' '));
  }
  connection.close();
});
