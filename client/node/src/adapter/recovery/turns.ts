// Thousands of returning users can become ready at the same moment. They take turns, so that the event loop serves the others meanwhile.

import { Queue } from '../../queue.js';

/** In one turn of the event loop. They need about ten milliseconds. */
const USERS_MAX = 50;

const waiting = new Queue<() => void>();
let passed = 0;

export function takeTurn(): Promise<void> | undefined {
  if (passed === USERS_MAX) return new Promise((resolve) => waiting.push(resolve));
  if (passed++ === 0) setImmediate(beginTurn);
  return undefined;
}

function beginTurn(): void {
  for (passed = 0; passed < USERS_MAX && waiting.length > 0; passed += 1) waiting.shift()!();
  if (passed > 0) setImmediate(beginTurn);
}
