#!/usr/bin/env bash
# The one place that records a skipped check, in the file CARILLON_NOT_CHECKED. ./test.sh ends with that list.
# With CI=true it fails, unless not-checked.txt names the check.
#
#   cluster-tests/not-checked.sh NAME 'what is missing, and how to get it'
set -euo pipefail
name=$1 reason=$2

echo "NOT CHECKED: $name: $reason" >&2
echo "$name: $reason" >> "${CARILLON_NOT_CHECKED:-/dev/null}"
allowed=(-e "$name")
[[ $(id -u) == 0 ]] || allowed+=(-e "$name without root")
if [[ ${CI:-} == true ]] && ! cut -d: -f1 "$(dirname "$0")/not-checked.txt" | grep -xF "${allowed[@]}" > /dev/null; then
  echo "With CI=true this is a failure. Provide what is missing, or list '$name' with a reason in cluster-tests/not-checked.txt." >&2
  exit 1
fi
