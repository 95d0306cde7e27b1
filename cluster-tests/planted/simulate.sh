#!/usr/bin/env bash
# Puts protocol faults back into a copy of the sources, one after another, and prints which seed of the simulation finds each.
# Exits with 0 when all were found. Not part of test.sh: it builds the simulation once for each fault.
#
#   ./simulate.sh                     every fault: see simulation/*.patch
#   ./simulate.sh slow-member ...     those whose names begin so
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

# Number of seeds before a fault counts as not found.
seeds=${SEEDS:-3000}
target=${PLANTED_TARGET:-$PWD/target/planted}
copy=$target/source

faults=()
for patch in cluster-tests/planted/simulation/*.patch; do
  name=$(basename "$patch" .patch)
  [[ $# -gt 0 ]] || faults+=("$name")
  for wanted in "$@"; do
    [[ $name != "$wanted"* ]] || faults+=("$name")
  done
done

rm -rf "$copy"
mkdir -p "$copy"
git ls-files -z | tar --create --null --files-from=- | tar --extract --directory="$copy"
find "$copy" -name '*.rs' -exec touch {} +

# Most of the time goes into the seeds, so the build is optimized. Each fault changes one crate.
export CARGO_PROFILE_RELEASE_DEBUG=0 CARGO_PROFILE_RELEASE_INCREMENTAL=true CARGO_PROFILE_RELEASE_CODEGEN_UNITS=256

missed=()
for fault in "${faults[@]}"; do
  patch=$PWD/cluster-tests/planted/simulation/$fault.patch
  patch --quiet --strip=1 --directory="$copy" < "$patch"
  cargo build --quiet --release --locked --manifest-path "$copy/Cargo.toml" --target-dir "$target" \
    --package carillon-simulation 2> /dev/null
  # Each range is run to its end: the first failing seed is printed, without the search for fewer faults.
  found=''
  for ((from = 0; from < seeds; from += 100)); do
    # shellcheck disable=SC2337 # The first match ends the run, and the exit code is ignored.
    found=$("$target/release/simulate" --seeds "$from..$((from + 100))" --keep-going 2>&1 | grep --max-count=1 '^seed ' || true)
    [[ -z $found ]] || break
  done
  echo "$fault: ${found:-NOT FOUND by $seeds seeds}"
  [[ -n $found ]] || missed+=("$fault")
  patch --quiet --strip=1 --reverse --directory="$copy" < "$patch"
done

if [[ ${#missed[@]} -gt 0 ]]; then
  echo "not found: ${missed[*]}"
  exit 1
fi
echo "all ${#faults[@]} found"
