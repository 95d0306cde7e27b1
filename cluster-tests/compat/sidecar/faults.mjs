// The faults of one node. Each `run` causes the fault and ends it. With `moves`, the connections of the node must move.
// A fault without `moves` can still fence a node shortly after `run` has returned.
// `flows` waits until new events of every application arrive: a fault that calls it lasts until the sidecars have found another node.

import { setTimeout as pause } from 'node:timers/promises';

/** A killed node is usually back before its eviction. */
const KILLED_MS_MAX = 1_500;
/** On both sides of the times after which a sidecar gives up a silent node, and below the eviction. */
const SHORT_PAUSE_MS = { min: 200, max: 2_400 };
/** On both sides of the time that the cluster needs to notice the cut, and to evict one end of the link 3.5 s later. */
const CUT_LINK_MS = { min: 2_500, max: 5_500 };
/** Twice this is shorter than a lease. */
const RESET_MS = { min: 300, max: 900 };

const between = (random, { min, max }) => min + random(max - min);

export const faults = {
  restart: {
    moves: true,
    async run({ node }) {
      await node.terminate();
      node.start();
    },
  },
  kill: {
    moves: true,
    async run({ node, random }) {
      await node.kill();
      await pause(random(KILLED_MS_MAX));
      node.start();
    },
  },
  'short-pause': {
    async run({ node, random }) {
      node.pause();
      await pause(between(random, SHORT_PAUSE_MS));
      node.resume();
    },
  },
  'long-pause': {
    moves: true,
    async run({ node, cluster, flows }) {
      node.pause();
      await cluster.votedOut(node);
      await flows();
      node.resume();
    },
  },
  reset: {
    moves: true,
    async run({ node, cluster, route, random }) {
      // A balancer gives up a stalled node, which wakes up with its lease and with the old commands in its sockets.
      node.pause();
      await pause(between(random, RESET_MS));
      route.cut();
      await pause(between(random, RESET_MS));
      node.resume();
      route.heal();
      await cluster.outlastLeases();
    },
  },
  'black-hole': {
    moves: true,
    async run({ route, flows }) {
      route.stall();
      await flows();
      route.heal();
    },
  },
  isolation: {
    moves: true,
    async run({ node, cluster, flows }) {
      cluster.isolate(node);
      await cluster.votedOut(node);
      await flows();
      cluster.restoreLinks();
    },
  },
  'cut-link': {
    async run({ node, cluster, random }) {
      const others = cluster.nodes.filter((other) => other !== node);
      cluster.cutLink(node, others[random(others.length)]);
      await pause(between(random, CUT_LINK_MS));
      cluster.restoreLinks();
    },
  },
};
