// The short form of ../measure/breadth: each feature runs once through each interface, and checks its result. No time is judged.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { brokerName } from './lib/broker.mjs';
import { interfaces } from '../measure/breadth/interfaces.mjs';
import { report } from '../measure/breadth/report.mjs';

const ROOT = join(import.meta.dirname, '../..');

test('the benchmark has a row for each feature of each interface', { skip: brokerName === 'redis' && 'there are two brokers' }, async () => {
  const args = [join(ROOT, 'cluster-tests/measure/breadth/main.mjs'), '--seed', '1', '--rounds', '1', '--seconds', '0', '--first-size'];
  const env = { CARILLON_RUST_CLIENTS: join(ROOT, 'target/debug/rust_clients'), ...process.env };
  const { stdout } = await promisify(execFile)(process.execPath, args, { env });
  const rows = stdout.split('\n').filter((line) => line.startsWith('|')).slice(2).map((line) => line.slice(2).split(' | ', 2).join());
  assert.deepEqual(rows.sort(), interfaces.flatMap(({ name, features }) => features.map((feature) => `${feature.name},${name}`)).sort());
});

test('the report begins with the worst ratio, and marks a cost that outgrows its input', () => {
  const size = (usual, ourUs, peerUs) => ({ usual, size: usual, rounds: [{ ours: { waitUs: 3, busyUs: ourUs }, peer: { waitUs: 1, busyUs: peerUs } }] });
  const result = (feature, ...sizes) => ({ through: 'sidecar', feature, unit: 'bytes', sizes });
  const table = report([
    result('linear', size(1, 20, 10), size(10, 200, 100)),
    result('quadratic', size(1, 10, 10), size(10, 1_000, 100)),
    result('like its peer', size(1, 30, 10), size(10, 900, 300)),
  ]);
  assert.deepEqual(table.split('\n').slice(2), [
    '| quadratic | sidecar | 1; 10 bytes | 3; 3 | 1; 10 **grows faster than its input** | 10; 1,000 |',
    '| like its peer | sidecar | 1; 10 bytes | 3; 3 | 3; 3 | 30; 900 |',
    '| linear | sidecar | 1; 10 bytes | 3; 3 | 2; 2 | 20; 200 |',
  ]);
});
