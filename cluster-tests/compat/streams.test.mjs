// @socket.io/redis-streams-adapter: every client library × the adapter's options × every feature, with two server processes.
//
//   COMPAT_ONLY='redis6 streams'   runs the combinations whose name contains all of these words

import { after, before, describe, test } from 'node:test';
import { features } from './features/all.mjs';
import { streamsAdapters } from './lib/adapters.mjs';
import { Broker } from './lib/broker.mjs';
import { selectedClients, installedVersion } from './lib/clients.mjs';
import { Row } from './lib/results.mjs';
import { TwoServers } from './lib/two-servers.mjs';

const wanted = (process.env.COMPAT_ONLY ?? '').split(' ').filter(Boolean);

/**
 * The adapter cannot use node-redis 5 with RESP3: it does not convert the replies of XREAD. Version 0.2 needs a package named `redis`.
 * Version 0.3.0 differs little from 0.3.1: the newest client of each library is enough.
 */
const works = ({ id, package: name }, mode) =>
  id !== 'redis5-resp3' && (mode !== 'streams 0.2' || name === 'ioredis') && (mode !== 'streams 0.3.0' || ['ioredis6', 'redis6'].includes(id));

/** The Connector carries pub/sub only. */
const combinations = selectedClients
  .filter(({ library }) => library === undefined)
  .flatMap((client) => Object.keys(streamsAdapters).map((mode) => ({ client, mode, name: `${client.id}, ${mode}` })))
  .filter(({ client, mode }) => works(client, mode))
  .filter(({ name }) => wanted.every((word) => name.replace(',', ' ').split(' ').includes(word)));

let broker;
before(async () => (broker = await Broker.start()));
after(() => broker?.stop());

for (const { client, mode, name } of combinations) {
  const { module } = streamsAdapters[mode];
  const row = new Row({
    package: client.package,
    version: installedVersion(client.module),
    adapter: `@socket.io/redis-streams-adapter ${installedVersion(module)}`,
    mode: mode === 'streams four-sharded' ? '4 streams, sharded' : '',
    protocol: `RESP${client.protocol}`,
  });
  const counted = (title, body) => test(title, row.counts(title, body));

  describe(name, () => {
    let stage;
    after(async () => {
      row.write();
      await stage?.stop();
    });

    counted('two servers find each other', async () => {
      stage = await TwoServers.start(broker, client, mode);
    });
    for (const [feature, run] of Object.entries(features)) counted(feature, () => run(stage));
    counted('all server processes are still running', () => stage.assertUnharmed());
  });
}
