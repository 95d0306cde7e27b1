#!/usr/bin/env bash
# Compiles the broker for Node.js into client/node/prebuilt, from where the npm package takes it.
#
#   ./build.sh            for this machine
#   ./build.sh TARGET     for another platform, such as aarch64-unknown-linux-musl: needs its Rust target and a linker
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

target=${1:-$(rustc -vV | sed -n 's/^host: //p')}
case $target in
  x86_64-*) processor=x64 ;;
  aarch64-*) processor=arm64 ;;
  *)
    echo "There is no broker for $target: only for x86_64 and aarch64, with Linux or macOS." >&2
    exit 64 # EX_USAGE
    ;;
esac
case $target in
  *-linux-gnu) platform=linux-$processor-gnu library=libcarillon_node.so ;;
  *-linux-musl) platform=linux-$processor-musl library=libcarillon_node.so ;;
  *-apple-darwin) platform=darwin-$processor library=libcarillon_node.dylib ;;
  *)
    echo "There is no broker for $target: only for Linux and macOS." >&2
    exit 64 # EX_USAGE
    ;;
esac

# A shared library needs the system's C library, also with musl.
[[ $target != *-musl ]] || export RUSTFLAGS="${RUSTFLAGS:-} -C target-feature=-crt-static"
cargo build --profile dist --locked --package carillon-node --target "$target"
folder=$(cargo metadata --format-version 1 --no-deps | sed 's/.*"target_directory":"\([^"]*\)".*/\1/')
mkdir -p ../prebuilt
cp "$folder/$target/dist/$library" "../prebuilt/carillon-$platform.node"
[[ $target == *-apple-darwin ]] || strip "../prebuilt/carillon-$platform.node" 2> /dev/null || true
echo "$(cd ../prebuilt && pwd)/carillon-$platform.node"
