// Runs unchanged applications under load. One instance of each is behind a sidecar that restarts, and the other behind one that stays.

import { Cluster } from '../lib/cluster.mjs';
import { takePorts } from '../lib/ports.mjs';
import { Sidecar } from '../lib/sidecar.mjs';
import { eventually } from '../lib/wait.mjs';
import { Application } from './application.mjs';
import { NodeInstance, PythonInstance } from './instances.mjs';

const LIBRARIES = {
  'ioredis 5, classic': () => new NodeInstance('ioredis5', 'classic'),
  'ioredis 6, classic': () => new NodeInstance('ioredis6', 'classic'),
  'ioredis 6, sharded': () => new NodeInstance('ioredis6', 'sharded dynamic'),
  'node-redis 4': () => new NodeInstance('redis4', 'classic'),
  'node-redis 5': () => new NodeInstance('redis5', 'classic'),
  'node-redis 6': () => new NodeInstance('redis6', 'classic'),
  'redis-py': () => new PythonInstance(),
};

/** python-socketio waits for a second or more before it reconnects. */
const STALL_MS_MAX = 20_000;

/** Returns the totals of each library. An application whose process ends starts again, and only that end counts. */
export async function replaceSidecars({ count, rate, names = Object.keys(LIBRARIES) }) {
  const cluster = await Cluster.start();
  const nodes = cluster.nodes.map(({ clientPort }) => clientPort);
  const { ports: [port], release } = await takePorts(1);
  const totals = Object.fromEntries(names.map((name) => [name, { events: 0, lost: 0, doubled: 0, reordered: 0, ended: 0 }]));
  const applications = new Map();
  let [other, sidecar] = [];

  async function start(name) {
    const application = new Application(name, LIBRARIES[name]);
    applications.set(name, application);
    await application.start([port, other.port]);
    application.startTicking(rate, { asks: false });
  }

  async function recover(name) {
    const application = applications.get(name);
    await arrival(application, application.emitted + 1);
    if (application.isRunning) return;
    totals[name].ended += 1;
    await application.stop();
    await start(name);
  }

  try {
    [other, sidecar] = [await Sidecar.start(nodes), await Sidecar.start(nodes, [], undefined, port)];
    for (const name of names) await start(name);
    for (let number = 0; number < count; number += 1) {
      await sidecar.stop('SIGINT');
      sidecar = await Sidecar.start(nodes, [], undefined, port);
      await Promise.all(names.map(recover));
    }
    for (const [name, application] of applications) {
      application.stopTicking();
      await arrival(application, application.emitted);
      const { lost, doubled, reordered, ended } = await application.verdict();
      totals[name] = { events: 2 * application.emitted, lost, doubled, reordered, ended: totals[name].ended + ended };
    }
    return totals;
  } finally {
    await Promise.all([...applications.values(), other, sidecar].map((program) => program?.stop()));
    await cluster.stop();
    release();
  }
}

function arrival(application, number) {
  const isOver = () => application.hasReceived(number) || !application.isRunning;
  return eventually(`event ${number} of ${application.name} has arrived`, isOver, { timeoutMs: STALL_MS_MAX });
}
