// The binary under test: CARILLON_BIN, or target/release/carillon of this repository.

import { existsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

const DEFAULT_BINARY = fileURLToPath(new URL('../../../target/release/carillon', import.meta.url));

export function carillonBinary() {
  const binary = process.env.CARILLON_BIN || DEFAULT_BINARY;
  if (!existsSync(binary)) {
    throw new Error(`no broker to test at ${binary}: run 'cargo build --release', set CARILLON_BIN, or set BROKER=redis`);
  }
  return binary;
}
