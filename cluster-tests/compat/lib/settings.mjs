// The three ways to run Carillon: one node, three, and three behind sidecars.

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { Cluster } from './cluster.mjs';
import { Node } from './node.mjs';
import { takePorts } from './ports.mjs';
import { RespConnection } from './resp.mjs';
import { Sidecar } from './sidecar.mjs';

async function oneNode() {
  const { ports, release } = await takePorts(2);
  const folder = mkdtempSync(`${tmpdir()}/carillon-alone-`);
  const node = new Node({ name: 'alone', clientPort: ports[0], adminPort: ports[1], args: ['--shards', '2', '--data-dir', folder] });
  node.start();
  await node.ready();
  return { nodes: [node], stop: () => node.kill().then(release).then(() => rmSync(folder, { recursive: true })) };
}

/** The last node is asked. With three, it has no clients of its own. */
async function startBroker(start, hasSidecars) {
  const broker = await start();
  const ports = broker.nodes.slice(0, 2).map(({ clientPort }) => clientPort);
  const sidecars = hasSidecars ? await Promise.all([0, 1].map(() => Sidecar.start(ports))) : [];
  const asked = broker.nodes.at(-1);
  const control = await RespConnection.open(asked.clientPort);
  return {
    asked,
    nodes: broker.nodes,
    portOf: (index) => sidecars[index]?.port ?? ports[index % ports.length],
    command: (...words) => control.command(...words),
    stop: () => Promise.all([control.close(), broker.stop(), ...sidecars.map((sidecar) => sidecar.stop())]),
  };
}

export const settings = [
  ['one node', oneNode, false],
  ['three nodes', () => Cluster.start(), false],
  ['sidecars', () => Cluster.start(), true],
].map(([setting, start, hasSidecars]) => ({ setting, hasSidecars, start: () => startBroker(start, hasSidecars) }));
