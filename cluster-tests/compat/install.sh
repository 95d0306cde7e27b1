#!/usr/bin/env bash
# Installs the client packages for Node.js and Python.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

# Installed once, and again when a pinned version has changed: the hash of the pins is stored next to the installation.
is_current() {
  [[ -f $1 && $(cat "$1") == "$(cat "${@:2}" | sha256sum)" ]]
}
if ! is_current node_modules/.pins package.json package-lock.json; then
  npm ci --no-audit --no-fund
  cat package.json package-lock.json | sha256sum > node_modules/.pins
fi
if ! is_current .venv/.pins requirements.txt; then
  python3 -m venv --clear .venv
  .venv/bin/pip install --quiet --no-compile --requirement requirements.txt
  cat requirements.txt | sha256sum > .venv/.pins
fi

# Carillon's own client is one of the tested clients.
../../client/node/build.sh
