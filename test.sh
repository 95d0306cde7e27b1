#!/usr/bin/env bash
# Runs the checks for a change, or only the parts that you name. Ends with the list of what it has not checked.
set -euo pipefail
cd "$(dirname "$0")"
. cluster-tests/need.sh
. cluster-tests/background.sh
# The profile of the binary under test. That of the packages is dist.
export BUILD_PROFILE=${BUILD_PROFILE:-release}
export CARILLON_BIN=$PWD/target/$BUILD_PROFILE/carillon
# Incremental compilation helps the next build, and slows the first one down. Used if you have used it in this target folder.
compgen -G 'target/debug/incremental/*' > /dev/null || export CARGO_INCREMENTAL=0

usage='./test.sh           the part usual
./test.sh PART...   only these:

  quick       format, linters, type checks, clippy, unit tests, doctests, 20 seeds; needs no root and no apt
  lint        the static checks of quick, documentation, cargo-deny, the workflow, fuzz targets, macOS
  unit        the tests of all libraries, the simulation, and the instructions of the hot path
  cluster     the release binary as one node and as a cluster, beside Redis and Valkey; chaos; a rolling upgrade
  clients     the Node client, and real client packages from npm, PyPI, crates.io and Debian
  browser     the chat demo and the console in Chromium
  deploy      manifests, chart, systemd unit, compose.yaml
  kubernetes  manifests, chart and runbooks on a real Kubernetes
  packages    the packages of a release, each installed in an empty folder
  usual       quick, then most of the above
  release     all that usual leaves out: browser, packages, long tests, more seeds, clients and Kubernetes'

# Filters of nextest.
quick_tests='kind(lib) | binary(tidy)'
without_binary='not package(carillon-cluster-tests) | binary(chart)'
long_tests="test(/$(grep '^[a-z]' cluster-tests/long-tests.txt | paste -sd '|')/)"

# ---- Tools

step() {
  printf '\n== %s (%s s) ==\n' "$1" "$SECONDS"
}

nextest() {
  cargo nextest --version > /dev/null 2>&1 || cargo install --locked cargo-nextest
  cluster-tests/cargo.sh nextest run "$@"
}

left_to_release() {
  [[ $parts == *' release '* ]] || cluster-tests/not-checked.sh "$1" "$2: run ./test.sh release"
}

# if_changed STEP FILE...: runs a step, unless it has passed with these files.
if_changed() {
  local record=cluster-tests/passed.txt line skips
  line="$1 $(find "${@:2}" -type f | LC_ALL=C sort --unique | xargs sha256sum | sha256sum | cut -c1-16)"
  if grep -qxF "$line" "$record" && [[ $parts != *' release '* ]]; then
    cluster-tests/not-checked.sh unchanged-inputs "$1: run ./test.sh release"
    return
  fi
  skips=$(mktemp)
  CARILLON_NOT_CHECKED=$skips "$1"
  if [[ ! -s $skips ]] && ! grep -qxF "$line" "$record"; then
    sed -i "/^$1 /d" "$record"
    echo "$line" >> "$record"
    echo "$record has changed: commit it"
  fi
  cat "$skips" >> "$CARILLON_NOT_CHECKED"
  rm "$skips"
}

# Lints and counts of instructions differ between compilers. A new Rust must not fail an unchanged commit.
needs_pinned_rust() {
  has_pinned_rust && return
  cluster-tests/not-checked.sh other-rust "$1: use Rust $(cat .ci/rust-version)"
  return 1
}

announce_installations() {
  echo 'Installed when a part needs it, unless you have it:'
  echo '  cargo-nextest, with cargo install'
  echo '  packages from npm and PyPI, inside this checkout'
  [[ $parts != ' quick ' ]] || return 0
  echo '  programs from conda-forge, into target/tools, if you have micromamba (cluster-tests/conda-forge.sh lists them)'
  echo '  a build of the last release, into ~/.cache/carillon-tests'
  local needed missing
  mapfile -t needed < <(sed -nE 's/^([^#]*\|\|)? *need ([^$#]+)$/\2/p' test.sh cluster-tests/*/*.sh deploy/check.sh release/run.sh | xargs -n1)
  missing=$(missing_packages "${needed[@]}" | xargs)
  echo "  Debian packages, with apt-get as root or through sudo: ${missing:-none is missing}"
}

need_for_cluster() {
  need redis-server faketime ip=iproute2 openssl prometheus /usr/sbin/nutcracker=nutcracker
  need /sbin/mkfs.ext4=e2fsprogs /sbin/mkfs.xfs=xfsprogs /sbin/mkfs.btrfs=btrfs-progs
  # Here, so that no test waits for a download.
  has_tool redis || true
  has_tool valkey || true
}

need_for_clients() {
  # PHP is for Laravel's broadcaster.
  need redis-server php=php-cli /usr/share/php/Illuminate/Broadcasting=php-redis,php-illuminate-broadcasting,php-illuminate-redis
}

# ---- Steps

release_build() {
  step 'release build'
  cargo build --profile "$BUILD_PROFILE" --locked
}

# Everything that the tests need besides the release binary: also chaos, the examples, and the broker for Node.js.
test_build() {
  step 'clippy, and the build of the tests'
  needs_pinned_rust 'warnings of clippy' || true
  cluster-tests/cargo.sh build --lib --bins --tests --examples
}

static_checks() {
  step 'format'
  cargo fmt --all --check

  step 'TypeScript and JavaScript'
  client/node/lint.sh

  step 'shell, Python, and version numbers'
  release/run.sh lint

  step 'the library without the command line'
  local crates
  crates=$(cargo tree -p carillon-broker --edges normal --prefix none --locked)
  if grep -E '^(clap|ureq|hdrhistogram|tracing-subscriber|sd-notify) ' <<< "$crates"; then
    echo 'carillon-broker depends on these crates, which only the binary needs'
    exit 1
  fi
  crates=$(cargo tree -p carillon-broker --no-default-features --edges normal --prefix none --locked)
  if grep -E '^(axum|http|hyper|tower|prometheus-client|carillon-trace|rmp-serde) ' <<< "$crates"; then
    echo 'carillon-broker depends on these crates without its feature admin'
    exit 1
  fi
}

doctests() {
  step 'doctests'
  cluster-tests/cargo.sh test --doc --quiet
}

documentation() {
  step 'documentation'
  needs_pinned_rust 'warnings of rustdoc' || return 0
  RUSTDOCFLAGS='-D warnings' cluster-tests/cargo.sh doc --no-deps
}

dependencies() {
  step 'licences, sources and known vulnerabilities of dependencies'
  has_tool cargo-deny || return 0
  local deny=(target/tools/cargo-deny/bin/cargo-deny --log-level error --workspace --locked)
  "${deny[@]}" check --hide-inclusion-graph bans licenses sources
  if timeout 60 "${deny[@]}" fetch db > /dev/null 2>&1; then
    "${deny[@]}" check --hide-inclusion-graph advisories
  else
    cluster-tests/not-checked.sh advisories 'the list of known vulnerabilities cannot be fetched from GitHub'
  fi
}

workflow() {
  step 'the workflow for GitHub'
  has_tool actionlint || return 0
  target/tools/actionlint/bin/actionlint -shellcheck target/release-tools/bin/shellcheck .github/workflows/*.yml
}

fuzz_targets() {
  step 'fuzz targets'
  needs_pinned_rust 'fuzz targets' || return 0
  need c++=g++
  cargo clippy --locked --package carillon-fuzz --no-deps --target-dir target/fuzz-lint -- -D warnings
}

# The build of the tests cannot show this, because cargo gives a crate all features that any other one wants.
without_admin() {
  step 'the library without its feature admin'
  needs_pinned_rust 'the library without its feature admin' || return 0
  cargo clippy --locked --package carillon-broker --no-default-features --no-deps --target-dir target/without-admin -- -D warnings
}

macos() {
  step 'type check for macOS'
  cluster-tests/macos.sh
}

instructions() {
  step 'instructions of the core paths'
  needs_pinned_rust 'instructions of the core paths' || return 0
  need valgrind
  # Together with the binary, so that the dependencies have the features with which they are already compiled.
  cargo build --profile "$BUILD_PROFILE" --locked --package carillon --package carillon-hub --example instructions
  "target/$BUILD_PROFILE/examples/instructions"
}

simulation() {
  step 'simulation'
  nextest -E 'binary(simulation)' --test-threads num-cpus
  left_to_release long-tests 'seeds 50 to 199 of the simulation'
}

chaos() {
  step 'a minute of chaos'
  # Built with the tests: cargo run would build it, and what it needs, once more without their features. Its first line says how
  # to run it again.
  target/debug/chaos --seconds 60
  left_to_release long-tests 'four minutes of changing leaders'
}

last_release_build() {
  step 'build of the last release'
  cluster-tests/upgrade.sh build
}

upgrade() {
  step 'rolling upgrade from the last release'
  cluster-tests/upgrade.sh test
}

node_client() {
  step 'the Node client'
  client/node/test.sh
}

# Takes `all`, or `main`, which leaves out the VARIANTS of compat/lib/clients.mjs, the bridge, Sentinel and Cluster.
real_clients() {
  step "real clients: $1"
  COMPAT_CLIENTS=$1 cluster-tests/compat/run.sh
  COMPAT_CLIENTS=$1 node cluster-tests/compat/report.mjs --check docs/REDIS.md
  [[ $1 == all ]] || left_to_release client-variants 'older clients for Node.js, their other protocol, Sentinel and Cluster, the bridge, failovers of a Redis'
}

static_binary() {
  step 'the static binary in a root without a C library'
  release/static.sh
  release/run.sh prove -k test_static "--static=target/static/$BUILD_PROFILE/carillon"
}

# These compile everything once more, and few files can break them.
other_builds() {
  local everywhere=(Cargo.toml Cargo.lock .cargo .ci/rust-version) by_system by_feature
  mapfile -t by_system < <(grep -rlE --include='*.rs' --exclude-dir=node_modules 'target_os|rustix|nix::|socket2|os::linux' broker client proto)
  if_changed macos "${everywhere[@]}" cluster-tests/{macos,conda-forge}.sh broker/system "${by_system[@]}"
  if_changed fuzz_targets "${everywhere[@]}" fuzz/Cargo.toml fuzz/targets cluster-tests/properties/src
  mapfile -t by_feature < <(grep -rl 'feature = "admin"' broker/src)
  if_changed without_admin "${everywhere[@]}" broker/Cargo.toml broker/src/app/no_admin_port.rs "${by_feature[@]}"
}

static_binary_if_changed() {
  if_changed static_binary Cargo.toml Cargo.lock .cargo release/static.* release/proofs/{bare_root,test_static}.py broker/system
}

manifests() {
  step 'manifests and chart'
  deploy/check.sh
}

without_kubernetes() {
  step 'the unit under a systemd, and compose.yaml'
  cluster-tests/systemd/run.sh
  cluster-tests/compose/run.sh
}

# ---- Parts

quick() {
  static_checks
  test_build
  step 'unit tests'
  nextest -E "$quick_tests"
  doctests
  step '20 seeds of the simulation'
  target/debug/simulate --seeds 0..20
}

lint() {
  static_checks
  test_build
  dependencies
  workflow
  documentation
  other_builds
}

unit() {
  test_build
  step 'tests of the libraries'
  nextest -E 'not (package(carillon-cluster-tests) | binary(simulation))'
  doctests
  simulation
  instructions
}

cluster() {
  need_for_cluster
  release_build
  test_build
  step 'one node and a cluster'
  nextest -E 'package(carillon-cluster-tests)'
  chaos
  upgrade
}

clients() {
  need_for_clients
  release_build
  test_build
  node_client
  real_clients main
}

browser() {
  need redis-server chromium
  release_build
  step 'chat demo and console in a browser'
  cluster-tests/browser/run.sh
}

deploy() {
  release_build
  manifests
  without_kubernetes
  static_binary_if_changed
  nextest -E 'binary(chart)'
}

kubernetes() {
  release_build
  test_build
  step 'Kubernetes'
  cluster-tests/kubernetes/run.sh
  left_to_release more-kubernetes 'the scenarios on Kubernetes that are marked #[ignore]'
}

packages() {
  release_build
  test_build
  step 'packages'
  release/static.sh
  local options=(--binary "$CARILLON_BIN" --static "target/static/$BUILD_PROFILE/carillon" --native target/debug/libcarillon_node.so)
  # buildah needs namespaces.
  unshare --mount true 2> /dev/null || options+=(--without-image)
  has_tool kubectl-helm || options+=(--without-chart)
  rm -rf target/test-packages
  release/run.sh build --out target/test-packages "${options[@]}"
  release/run.sh prove --packages=target/test-packages
}

# The steps of the parts above, in an order that keeps two cores busy: most tests wait, and compilers and the simulation do not.
usual() {
  in_background 10 release_build
  quick
  # Now, because only one apt-get can run at a time.
  need_for_cluster
  need_for_clients
  need valgrind c++=g++ systemd-analyze=systemd
  dependencies
  workflow
  step 'programs and packages for clients and Kubernetes'
  cluster-tests/kubernetes/run.sh install
  local integration="not ($quick_tests | binary(simulation) | $long_tests)"
  step 'integration tests of the libraries and charts'
  nextest -E "($integration) & ($without_binary)"
  # Waits for the one in the background.
  release_build

  # Only the following tests leave a core idle. Before them, even the lowest priority delays the builds that they wait for.
  in_background 19 last_release_build other_builds static_binary_if_changed
  in_background 19 instructions manifests simulation
  step 'integration tests of the binary'
  nextest -E "($integration) - ($without_binary)"
  real_clients main
  in_background 0 chaos
  upgrade
  node_client
  kubernetes
  wait_for_background

  left_to_release long-tests 'those of cluster-tests/long-tests.txt'
  left_to_release other-parts 'the parts browser and packages, cargo doc, the unit under systemd, compose.yaml'
}

release() {
  need_for_cluster
  need_for_clients
  release_build
  test_build
  documentation
  other_builds
  static_binary
  without_kubernetes
  browser
  packages
  step 'long tests'
  nextest -E "$long_tests"
  need socat iperf3
  # Every test with #[ignore], but those that upgrade.sh and compat/run.sh prepare and run.
  nextest --run-ignored only --test-threads num-cpus \
    -E 'not (test(rolling_upgrade) | test(ioredis_clients))'
  upgrade
  # A release needs the whole history.
  if grep '^history:' "$CARILLON_NOT_CHECKED"; then exit 1; fi
  need puma /usr/share/doc/ruby-actioncable=ruby-actioncable /usr/share/doc/ruby-redis=ruby-redis
  real_clients all
  step 'Kubernetes, all scenarios'
  cluster-tests/kubernetes/run.sh all
}

# ---- The run

finish() {
  local status=$?
  stop_background
  if [[ $status == 0 ]]; then step "passed:${parts% }"; else step "FAILED with code $status; later steps have not run"; fi
  if [[ -s $CARILLON_NOT_CHECKED ]]; then
    echo 'NOT CHECKED:'
    sort --unique "$CARILLON_NOT_CHECKED" | sed 's/^/  /'
  elif [[ $status == 0 ]]; then
    echo 'No check was skipped.'
  fi
  rm "$CARILLON_NOT_CHECKED"
}

[[ $# -gt 0 ]] || set -- usual
parts=" $* "
for part in "$@"; do
  case $part in
    quick | lint | unit | cluster | clients | browser | deploy | kubernetes | packages | usual | release) ;;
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

mkdir -p target
export CARILLON_NOT_CHECKED=$PWD/target/not-checked.$$
: > "$CARILLON_NOT_CHECKED"
trap finish EXIT
# Otherwise finish would see the status of the last command that has ended.
trap 'exit 130' INT TERM HUP
announce_installations
for part in "$@"; do
  "$part"
done
