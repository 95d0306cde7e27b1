// The compared clients, each set up as in its documentation.

import { once } from 'node:events';
import { Redis } from 'ioredis';
import { createClient } from 'redis';
import { connectorTo } from '../../dist/connector.js';
import { Broker, connect } from '../../dist/index.js';

const ignore = () => {};

/** Options of the clients that know the addresses of all nodes. The others have one address that leads to any ready node. */
const OWN = { carillon: {}, 'carillon-fail': { unanswered: 'fail' }, 'carillon-node-redis': { api: 'node-redis' } };
export const knowsAllNodes = (kind) => kind in OWN || kind === 'connector';

async function own(carillon, broker) {
  const { pub, sub } = carillon.on('error', ignore);
  await Promise.all([pub.connect(), sub.connect()]);
  const close = async () => {
    await carillon.close();
    await broker?.close();
  };
  /** Members that are in the view and have a vote. A fenced node can still be listed there, so it counts none. */
  const voters = async () => {
    const { members } = await broker.status();
    return broker.whyNotReady === null ? members.filter((member) => member.in_view && member.voter).length : 0;
  };
  return { pub, sub, isSafe: true, nodeOf: () => sub.server, stats: () => carillon.stats, close, voters };
}

/** `hasFailed` checks the result of a publish. `isSafe`: unhandled rejections of a publish do not end the process. */
export async function open(kind, address) {
  if (kind in OWN) return own(connect(address, OWN[kind]));
  if (kind === 'embedded') {
    const { secret, ...settings } = JSON.parse(address);
    const broker = await Broker.start({ ...settings, clusterSecretFile: Buffer.from(secret) });
    await broker.ready();
    return own(broker.client(), broker);
  }
  const [host, port] = address.split(':');
  switch (kind) {
    case 'connector':
    case 'ioredis': {
      const pub = kind === 'ioredis' ? new Redis({ host, port: Number(port) }) : new Redis({ Connector: connectorTo(address) });
      const sub = pub.duplicate();
      await Promise.all([pub, sub].map((client) => once(client.on('error', ignore), 'ready')));
      // The Connector resolves a publish that failed with 0. A successful publish never returns 0: the publisher's own server receives it.
      return { pub, sub, isSafe: false, nodeOf: ignore, stats: ignore, hasFailed: (count) => kind === 'connector' && count === 0 };
    }
    case 'node-redis': {
      const pub = createClient({ url: `redis://${address}` });
      const sub = pub.duplicate();
      await Promise.all([pub, sub].map((client) => client.on('error', ignore).connect()));
      return { pub, sub, isSafe: false, nodeOf: ignore, stats: ignore };
    }
    default:
      throw new Error(`unknown client '${kind}'; the clients are ${[...Object.keys(OWN), 'embedded', 'connector', 'ioredis', 'node-redis'].join(', ')}`);
  }
}
