#!/usr/bin/env bash
# Builds the Node client and runs its tests, in about three minutes. CARILLON_BIN names the broker (by default
# target/release/carillon), CARILLON_NATIVE that for Node.js (target/debug/libcarillon_node.so).
#
# Arguments go to Node's test runner, for instance: ./test.sh --test-name-pattern=README
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

binary=${CARILLON_BIN:-../../target/release/carillon}
if [[ ! -x $binary ]]; then
  echo "No broker at $binary. Run cargo build --release in the repository, or set CARILLON_BIN." >&2
  exit 69 # EX_UNAVAILABLE
fi
native=${CARILLON_NATIVE:-../../target/debug/libcarillon_node.so}
if [[ ! -e $native ]]; then
  echo "No broker for Node.js at $native. Run cluster-tests/cargo.sh build --lib --example instance, or set CARILLON_NATIVE." >&2
  exit 69
fi
CARILLON_BIN=$(realpath "$binary")
CARILLON_NATIVE=$(realpath "$native")
export CARILLON_BIN CARILLON_NATIVE

./build.sh
exec node --test --test-concurrency=3 --test-timeout=200000 --test-reporter=../../cluster-tests/not-checked/reporter.mjs "$@" test/*.test.mjs
