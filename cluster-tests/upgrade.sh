#!/usr/bin/env bash
# A rolling upgrade of a cluster under load, from an earlier commit to the release build (or CARILLON_BIN) and back.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

usage='upgrade.sh build           makes a debug build of the last release
upgrade.sh test            builds it if necessary, and upgrades from it; CARILLON_PREVIOUS_BIN names another binary
upgrade.sh test all        from each release
upgrade.sh test REVISION   from that commit or tag'

# The released commits, newest first.
releases=(6584c1d 1f8025e e017cde)
# The only release whose keys follow the first rules.
with_first_rules=1f8025e

folder=$PWD/target/upgrade
debug_build=(--workspace --no-default-features --locked)

binary_of() {
  local commit
  commit=$(git rev-parse --verify --quiet "$1^{commit}" 2> /dev/null) && echo "$folder/carillon-$commit"
}

# In a target folder of its own: cargo would take the crates of two revisions for the same.
build() (
  if ! binary=$(binary_of "$1"); then
    echo "this checkout lacks the commit $1: use a clone with the whole history" >&2
    exit 66 # EX_NOINPUT
  fi
  mkdir -p "$folder"
  exec 9> "$folder/lock"
  flock 9
  [[ ! -x $binary ]] || exit 0
  echo "building $1: $(git log -1 --format=%s "$1")"
  rm -rf "$folder/source"
  mkdir -p "$folder/source/target"
  git archive "$1" | tar --extract --touch --directory="$folder/source"
  # A copy of the compiled dependencies saves minutes. The format posix keeps their exact times, which cargo compares.
  if [[ -d target/debug/deps ]]; then
    (cd target && find debug/{.fingerprint,build} debug/deps/*.{rlib,rmeta,so,d} -maxdepth 1 -name '*-*' ! -name '*carillon*') |
      tar --create --format=posix --directory=target --files-from=- | tar --extract --directory="$folder/source/target"
  fi
  cd "$folder/source"
  # With an example, the dependencies have the same features as for the tests.
  CARGO_INCREMENTAL=0 cargo build "${debug_build[@]}" --target-dir target --bin carillon --example instructions
  mv target/debug/carillon "$binary"
  rm -rf "$folder/source"
)

run_test() {
  CARILLON_PREVIOUS_BIN=$1 cargo nextest run "${debug_build[@]}" --test cluster --run-ignored only "$2"
}

test_from() {
  build "$1"
  echo "from $1"
  run_test "$(binary_of "$1")" rolling_upgrade
  [[ $1 != "$with_first_rules" ]] || run_test "$(binary_of "$1")" keys_follow_the_first_rules
}

case $* in
  build)
    # `test` records the skip.
    if binary_of "${releases[0]}" > /dev/null; then build "${releases[0]}"; fi
    ;;
  test)
    if [[ -n ${CARILLON_PREVIOUS_BIN:-} ]]; then
      run_test "$CARILLON_PREVIOUS_BIN" rolling_upgrade
    elif binary_of "${releases[0]}" > /dev/null; then
      test_from "${releases[0]}"
    else
      cluster-tests/not-checked.sh upgrade-without-history "this checkout lacks the commit ${releases[0]}: use a clone with the whole history"
    fi
    ;;
  'test all')
    for release in "${releases[@]}"; do test_from "$release"; done
    ;;
  'test '*) test_from "$2" ;;
  *)
    echo "$usage" >&2
    exit 64 # EX_USAGE
    ;;
esac
