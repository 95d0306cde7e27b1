#!/usr/bin/env bash
# Runs every check and every test, or only the parts that you name, and installs what they need first.
set -euo pipefail
cd "$(dirname "$0")"
. cluster-tests/need.sh
export CARILLON_BIN="$PWD/target/release/carillon"
# Incremental compilation helps the next build, and slows the first one down. Used if you have used it in this target folder.
compgen -G 'target/debug/incremental/*' > /dev/null || export CARGO_INCREMENTAL=0

usage='./test.sh           everything: 40 to 60 minutes on two cores from an empty target folder
./test.sh PART...   only these:

  lint      format, clippy, dependencies, documentation
  unit      unit tests of all crates, and the instructions of the hot path
  cluster   the release binary as one node and as a cluster, beside redis-server; a minute of chaos
  clients   the Node client, and real client packages from npm, PyPI, crates.io and Debian
  browser   the chat demo and the console in Chromium
  deploy    manifests, chart, systemd unit, compose.yaml, and the tests on an imitation of Kubernetes
  packages  the packages of a release, each installed in an empty folder'

step() {
  printf '\n== %s (%s s) ==\n' "$1" "$SECONDS"
}

release_build() {
  step 'release build'
  cargo build --release --package carillon --locked
}

# All packages are built together in every part: another selection would build their dependencies with other features. The only
# default feature is jemalloc, which takes minutes to compile. The release binary under test has it.
debug_build=(--workspace --no-default-features --locked)

nextest() {
  cargo nextest --version > /dev/null 2>&1 || cargo install --locked cargo-nextest
  cargo nextest run "${debug_build[@]}" "$@"
}

need_for_integration_tests() {
  need redis-server redis-server
  need faketime faketime
  need nft nftables
}

quick_lint() {
  step 'format'
  cargo fmt --all --check

  step 'scripts of the release, and version numbers'
  release/run.sh lint

  step 'known vulnerabilities of dependencies'
  # A test checks licences, sources and versions. The list of vulnerabilities is on GitHub, which not every machine reaches.
  if ! cargo deny --version > /dev/null 2>&1; then
    echo 'NOT CHECKED: install cargo-deny, which takes minutes: cargo install --locked cargo-deny'
  elif timeout 60 cargo deny --log-level error fetch db > /dev/null 2>&1; then
    cargo deny --log-level error check --hide-inclusion-graph advisories
  else
    echo 'NOT CHECKED: the list of known vulnerabilities cannot be fetched from here.'
  fi

  step 'the library without the command line'
  for crate in clap ureq hdrhistogram tracing-subscriber sd-notify; do
    if cargo tree -p carillon-broker --edges normal --prefix none --locked | grep -q "^$crate "; then
      echo "carillon-broker depends on $crate, which only the binary needs"
      exit 1
    fi
  done
  # libFuzzer, which clippy builds, is C++.
  need c++ g++
}

compiler_lint() {
  step 'clippy'
  cargo clippy "${debug_build[@]}" --all-targets -- -D warnings

  step 'documentation'
  RUSTDOCFLAGS='-D warnings' cargo doc "${debug_build[@]}" --no-deps
}

lint() {
  quick_lint
  compiler_lint
}

instructions() {
  step 'instructions of the core paths'
  need valgrind valgrind
  cargo run --release --locked -p carillon-hub --example instructions
}

unit() {
  instructions
  step 'unit tests'
  nextest -E 'not (package(carillon-cluster-tests) | package(carillon-kube-imitation))'
}

chaos() {
  step 'a minute of chaos'
  # Built with the tests: cargo run would build it, and what it needs, once more without their features. Its first line says how
  # to run it again.
  target/debug/chaos --seconds 60
}

cluster() {
  release_build
  need_for_integration_tests
  step 'one node and a cluster'
  nextest -E 'package(carillon-cluster-tests) & not binary(kube)'
  chaos
}

# The broker for Node.js. With an example, the dependencies have the same features as for the tests, and are not built again.
native_build() {
  cargo build "${debug_build[@]}" --lib --example instance
}

clients() {
  release_build
  step 'the Node client'
  native_build
  need redis-server redis-server
  client/node/test.sh

  step 'real clients'
  # Laravel's broadcaster is one of them.
  need php php-cli
  [[ -d /usr/share/php/Illuminate/Broadcasting ]] || install_packages php-redis php-illuminate-broadcasting php-illuminate-redis
  cluster-tests/compat/run.sh
  node cluster-tests/compat/report.mjs --check docs/COMPATIBILITY.md
}

browser() {
  release_build
  step 'chat demo and console in a browser'
  need redis-server redis-server
  need chromium chromium
  cluster-tests/browser/run.sh
}

packages() {
  release_build
  step 'packages'
  native_build
  local options=(--binary "$CARILLON_BIN" --native target/debug/libcarillon_node.so)
  # buildah needs namespaces.
  unshare --mount true 2> /dev/null || options+=(--without-image)
  rm -rf target/test-packages
  release/run.sh build --out target/test-packages "${options[@]}"
  release/run.sh prove --packages=target/test-packages
}

manifests() {
  release_build
  step 'manifests and chart'
  deploy/check.sh
  step 'the unit under a systemd, and compose.yaml'
  cluster-tests/systemd/run.sh
  cluster-tests/compose/run.sh
}

deploy() {
  manifests
  need_for_integration_tests
  step 'an imitation of Kubernetes'
  nextest -E 'package(carillon-kube-imitation) | (package(carillon-cluster-tests) & (binary(kube) | binary(chart)))'
}

# Some parts mostly wait, and a compiler does not. Runs a command in the background with the lowest priority, and these parts meanwhile.
in_background() {
  local log command=$1 part
  log=$(mktemp)
  (renice -n 19 "$BASHPID"; "$command") > "$log" 2>&1 &
  local background=$!
  for part in "${@:2}"; do
    "$part"
  done
  step "the rest of $command"
  wait "$background" || { cat "$log"; exit 1; }
  rm "$log"
}

build_tests() {
  nextest --no-run
}

# With a folder of its own: other commands of cargo would wait for its lock.
lint_apart() {
  export CARGO_TARGET_DIR=target/lint
  compiler_lint
}

everything() {
  quick_lint
  release_build
  in_background build_tests manifests
  instructions
  need_for_integration_tests
  # With the properties that libFuzzer checks at length (fuzz/run.sh), on mutations of its seeds.
  step 'unit and integration tests'
  nextest
  chaos
  in_background lint_apart clients browser packages
}

for part in "$@"; do
  case $part in
    lint | unit | cluster | clients | browser | deploy | packages) ;;
    -h | --help)
      echo "$usage"
      exit
      ;;
    *)
      printf "unknown part '%s'\n\n%s\n" "$part" "$usage" >&2
      exit 64
      ;;
  esac
done

[[ $# -gt 0 ]] || set -- everything
for part in "$@"; do
  "$part"
done
step 'done'
