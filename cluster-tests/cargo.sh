#!/usr/bin/env bash
# Runs a command of cargo on the one debug build that all tests share.
#
#   cluster-tests/cargo.sh nextest run --test cluster NAME
set -euo pipefail
cd "$(dirname "$0")/.."
. cluster-tests/need.sh

# Clippy compiles our crates, so it needs no build of its own. Another Rust has other lints, which then only warn.
if has_pinned_rust; then
  export RUSTC_WORKSPACE_WRAPPER=$PWD/cluster-tests/clippy.sh
else
  export RUSTC_WORKSPACE_WRAPPER=clippy-driver
fi
# nextest uses this profile anyway, and its --profile means something else.
[[ ${1:-} == nextest ]] || set -- "$@" --profile test
# Another selection of packages would build their dependencies with other features. The default features are jemalloc and libFuzzer,
# which take long to compile.
exec cargo "$@" --workspace --no-default-features --locked
