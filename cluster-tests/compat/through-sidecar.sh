#!/usr/bin/env bash
# Runs the suites of a single broker with `carillon sidecar` in front of it. A part of run.sh, which installs and builds what it needs.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

export COMPAT_SIDECAR=1
failed=0
suites() {
  node --test --test-concurrency=2 --test-reporter=../not-checked/reporter.mjs "${@/%/.test.mjs}"
}

if [[ ${COMPAT_CLIENTS-} == main ]]; then
  # One client for each protocol.
  COMPAT_ONLY='ioredis5 classic' suites socket-io laravel &
  COMPAT_ONLY='redis6 dynamic-private' suites socket-io scan || failed=1
  wait $! || failed=1
else
  # Without the suites about TLS, Sentinel and Cluster, which a sidecar does not offer to its clients, and those that start a cluster.
  suites socket-io streams emitter socket.io-redis socketioxide documented-user end-users \
    graphql hocuspocus laravel limiters mqemitter nestjs scan sharedb || failed=1
  PYTHONPATH=../python .venv/bin/pytest -p not_checked -q python \
    --ignore python/test_access.py --ignore python/test_discovery.py || failed=1
fi
exit "$failed"
