#!/usr/bin/env bash
# A rolling upgrade of a cluster under load, from the last release to the release build (or CARILLON_BIN).
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

usage='upgrade.sh build [REVISION]   makes a debug build of the last release, or of that commit or tag
upgrade.sh export FOLDER      builds the last release if necessary, and puts its binary and its manifests there
upgrade.sh test [REVISION]    builds it if necessary, and upgrades from it; CARILLON_PREVIOUS_BIN names another binary'

last_release=c75c792
revision=${2:-$last_release}
[[ ${1:-} != export ]] || revision=$last_release
# Outside of the target folder: a commit never changes, so all checkouts can share its binary.
cache=${XDG_CACHE_HOME:-$HOME/.cache}/carillon-tests
commit=$(git rev-parse --verify --quiet "$revision^{commit}" 2> /dev/null) || true
if [[ -z $commit && $# -gt 1 ]]; then
  echo "this checkout has no commit or tag '$revision'" >&2
  exit 66 # EX_NOINPUT
fi
binary=$cache/carillon-$(uname -m)-$commit

build() (
  mkdir -p "$cache"
  exec 9> "$cache/lock"
  flock 9
  [[ ! -x $binary ]] || exit 0
  echo "building $revision into $cache: $(git log -1 --format=%s "$commit")"
  source=$(mktemp --directory)
  trap 'rm -rf "$source"' EXIT
  git archive "$commit" | tar --extract --directory="$source"
  cd "$source"
  CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=false cargo build --locked --package carillon --no-default-features --target-dir target
  cp target/debug/carillon "$binary.new"
  mv "$binary.new" "$binary"
)

case ${1:-} in
  build)
    # `test` records the skip.
    [[ -z $commit ]] || build
    ;;
  export)
    build
    cp "$binary" "$2/carillon"
    git archive "$commit" deploy | tar --extract --directory="$2"
    ;;
  test)
    if [[ -z ${CARILLON_PREVIOUS_BIN:-} ]]; then
      if [[ -z $commit ]]; then
        exec cluster-tests/not-checked.sh history "this checkout lacks the commit $revision: use a clone with the whole history"
      fi
      build
    fi
    CARILLON_PREVIOUS_BIN=${CARILLON_PREVIOUS_BIN:-$binary} cluster-tests/cargo.sh nextest run --test cluster --run-ignored only rolling_upgrade
    ;;
  *)
    echo "$usage" >&2
    exit 64 # EX_USAGE
    ;;
esac
