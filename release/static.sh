#!/usr/bin/env bash
# Makes target/static/dist/carillon, which needs no C library. Arguments go to cargo, such as --target. BUILD_PROFILE names another profile.
#
# Only the last crate is compiled again: the others come from the usual build, whose binary stays dynamic, because
# tests use LD_PRELOAD. The library is glibc, so both binaries have the same memcpy and the same resolver.
set -euo pipefail
cd "$(dirname "$0")/.."

# Cargo does not watch the C file, but it links again when an argument changes.
checksum=$(cksum < release/static.c)
CARGO_BUILD_BUILD_DIR=$PWD/target cargo rustc --profile "${BUILD_PROFILE:-dist}" --locked --target-dir target/static --package carillon --bin carillon "$@" -- \
  -C target-feature=+crt-static -C link-arg=release/static.c -C link-arg=-Wl,--wrap=dlsym -C "link-arg=-DCHECKSUM=${checksum%% *}"
