// The adapters of @socket.io/redis-adapter, as columns of the matrix. Every combination has its own prefix, so that many can
// share one broker without receiving each other's messages.

import { createRequire } from 'node:module';
import { createAdapter, createShardedAdapter } from '@socket.io/redis-adapter';

const sharded = (subscriptionMode) => ({
  sharded: true,
  create: (publisher, subscriber, prefix) =>
    createShardedAdapter(publisher, subscriber, { channelPrefix: prefix, subscriptionMode }),
});

export const adapters = {
  classic: {
    sharded: false,
    create: (publisher, subscriber, prefix) => createAdapter(publisher, subscriber, { key: prefix }),
  },
  'sharded static': sharded('static'),
  'sharded dynamic': sharded('dynamic'),
  'sharded dynamic-private': sharded('dynamic-private'),
};

/**
 * The Streams adapter: not part of the matrix, see streams.test.mjs. Its own names are the defaults for the prefix `socket.io`. It opens more connections itself. With 4 streams, the namespaces of
 * the tests have one that the adapter reads; for about a third of all names it does not (its hash can be negative).
 */
const streams = (module, options = {}) => ({
  module,
  create: (publisher, subscriber, prefix, more) =>
    createRequire(import.meta.url)(module).createAdapter(publisher, {
      ...(prefix === 'socket.io' ? {} : { streamName: `${prefix}-stream`, channelPrefix: prefix, sessionKeyPrefix: `${prefix}-session:` }),
      ...options,
      ...more,
    }),
});

export const streamsAdapters = {
  streams: streams('streams-adapter'),
  'streams four-sharded': streams('streams-adapter', { streamCount: 4, useShardedPubSub: true }),
  'streams 0.3.0': streams('streams-adapter-0.3.0'),
  'streams 0.2': streams('streams-adapter-0.2'),
};

/** Carillon's own adapter, for its own client. */
export const ownAdapter = {
  carillon: {
    create: (pub, sub, prefix) => createRequire(import.meta.url)('../../../client/node/dist/adapter.js').createAdapter({ pub, sub }, { prefix, identify: 'no-logins' }),
  },
};

/** The predecessor of the classic adapter: not part of the matrix, see socket.io-redis.test.mjs. Loaded only where it is used. */
export const predecessor = {
  'socket.io-redis': {
    create: (publisher, subscriber, prefix) =>
      createRequire(import.meta.url)('socket.io-redis')({ pubClient: publisher, subClient: subscriber, key: prefix }),
  },
};

/** Does this adapter give the room a channel of its own? (A socket's id is the name of its private room.) */
export function hasOwnChannel(mode, { isPrivateRoom = false } = {}) {
  return mode === 'sharded dynamic-private' || (mode === 'sharded dynamic' && !isPrivateRoom);
}
