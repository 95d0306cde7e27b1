#!/usr/bin/env bash
# Checks the types and the format of the TypeScript, and lints it and all JavaScript of the repository.
#
#   ./lint.sh --write   formats instead of checking the format
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

./build.sh
node_modules/.bin/prettier "${1:---check}" --log-level warn '{src,test,examples}/**/*.{ts,mts,cts}'
cd ../..
client/node/node_modules/.bin/oxlint --deny-warnings --config client/node/.oxlintrc.json broker client cluster-tests deploy release
