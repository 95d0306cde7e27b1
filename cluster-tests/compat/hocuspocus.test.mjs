// Hocuspocus: two servers with one shared document. A lock decides which of them stores it.

import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { Redis } from '@hocuspocus/extension-redis';
import { HocuspocusProvider } from '@hocuspocus/provider';
import { Server } from '@hocuspocus/server';
import { Broker } from './lib/broker.mjs';
import { installedVersion } from './lib/clients.mjs';
import { Row } from './lib/results.mjs';
import { eventually } from './lib/wait.mjs';

const STORING_MS = 300;

const row = new Row({ package: '@hocuspocus/extension-redis', version: installedVersion('@hocuspocus/extension-redis') });
const counted = (title, body) => test(title, row.counts(title, body));

describe('@hocuspocus/extension-redis', () => {
  const stored = [];
  let broker;
  let servers;
  let editors;
  before(async () => {
    broker = await Broker.start();
    servers = ['a', 'b'].map((name) => {
      const onStoreDocument = async ({ document }) => {
        stored.push(document.getText('text').toString());
        await sleep(STORING_MS); // like a database: the other server wants to store it meanwhile
      };
      const extensions = [new Redis({ host: '127.0.0.1', port: broker.port, identifier: name })];
      return new Server({ name, port: 0, address: '127.0.0.1', quiet: true, stopOnSignals: false, debounce: 100, extensions, onStoreDocument });
    });
    await Promise.all(servers.map((server) => server.listen()));
    editors = servers.map((server) => new HocuspocusProvider({ url: `ws://127.0.0.1:${server.address.port}`, name: 'notes' }));
  });
  after(async () => {
    row.write();
    editors?.forEach((editor) => editor.destroy());
    await Promise.all((servers ?? []).map((server) => server.destroy()));
    await broker?.stop();
  });

  counted('editors of both servers see one text, and it is stored once', async () => {
    const texts = editors.map((editor) => editor.document.getText('text'));
    await eventually('both editors are synchronised', () => editors.every((editor) => editor.isSynced));
    for (const word of ['first', 'second', 'third']) {
      stored.length = 0;
      texts.forEach((text) => text.insert(0, word)); // both servers have a change to store
      await eventually('the texts are equal', () => texts[0].toString() === texts[1].toString());
      await eventually('the text is stored', () => stored.length > 0);
      await sleep(2 * STORING_MS);
      assert.deepEqual(stored, [texts[0].toString()]);
      assert.ok(stored[0].startsWith(word + word));
    }
  });
});
