#!/usr/bin/env bash
# The complete compatibility suite: installs what is missing, runs everything, writes results/compat.json, fails if anything
# failed.
#
#   ./run.sh                               against target/release/carillon
#   CARILLON_BIN=path/to/carillon ./run.sh
#   BROKER=redis ./run.sh                  against redis-server, the reference
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

./install.sh

# The broker for Node.js, and programs in Rust.
../cargo.sh build --quiet --lib --example instance --bin carillon-socketioxide-app --bin access --bin rust_clients
export CARILLON_NATIVE=${CARILLON_NATIVE:-$(realpath ../../target/debug/libcarillon_node.so)}

mkdir -p results
rm -f results/rows.jsonl results/compat.json

# Every suite runs, even after another one has failed: the table must show everything that works.
failed=0
GLOBIGNORE=./discovery.test.mjs:./silent-node.test.mjs:./sidecar-faults.test.mjs:./outages.test.mjs
alone=(silent-node.test.mjs sidecar-faults.test.mjs outages.test.mjs)
if [[ ${COMPAT_CLIENTS-} == main ]]; then
  GLOBIGNORE+=:./bridge.test.mjs
else
  GLOBIGNORE+=:./beside-redis.test.mjs
  alone+=(beside-redis.test.mjs discovery.test.mjs)
fi
node --test --test-concurrency=2 --test-reporter=../not-checked/reporter.mjs ./*.test.mjs || failed=1
# These suites need the machine for themselves. Two measure milliseconds, two run up to thirty processes. In the last, ioredis can lose its
# sharded subscriptions for good if reconnecting takes seconds.
node --test --test-concurrency=1 --test-reporter=../not-checked/reporter.mjs "${alone[@]}" || failed=1
PYTHONPATH=../python .venv/bin/pytest -p not_checked -q python || failed=1

# The sidecar, and the cluster scenario with ioredis; redis-server has nothing comparable.
if [[ ${BROKER-} != redis ]]; then
  ./through-sidecar.sh || failed=1
  ../cargo.sh nextest run --run-ignored only --filterset 'binary(cluster) & test(ioredis_clients)' || failed=1
fi

node collect.mjs || failed=1
exit "$failed"
