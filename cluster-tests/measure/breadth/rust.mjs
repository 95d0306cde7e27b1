// Features of the Rust client, beside the crate `redis`. Both run in the program of rust_clients.rs.

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';

const PROGRAM = process.env.CARILLON_RUST_CLIENTS ?? join(import.meta.dirname, '../../../target/release/rust_clients');

/** `exchange` publishes and receives some messages. */
export function startRustClient(cleanup, kind, address) {
  const child = spawn(PROGRAM, [kind, address], { stdio: ['pipe', 'pipe', 'inherit'] });
  const [answers, exit] = [createInterface({ input: child.stdout })[Symbol.asyncIterator](), once(child, 'exit')];
  cleanup.defer(() => child.stdin.end() && exit);
  const exchange = async ({ bytes, inFlight, repeats }) => {
    child.stdin.write(`${bytes} ${inFlight} ${repeats}\n`);
    assert.equal(Number((await answers.next()).value), bytes * inFlight * repeats);
  };
  return { pid: child.pid, exchange };
}

export const rustClients = [
  {
    // Twenty in one step, so that the line to the program does not count.
    name: 'PUBLISH and receive, 20 times',
    unit: 'bytes',
    sizes: [100, 65_000, 1_000_000],
    prepare: ({ exchange, size }) => () => exchange({ bytes: size, inFlight: 1, repeats: 20 }),
  },
  {
    name: 'PUBLISH and receive, in a pipeline',
    unit: 'messages',
    sizes: [500, 5_000],
    prepare: ({ exchange, size }) => () => exchange({ bytes: 100, inFlight: size, repeats: 1 }),
  },
];
