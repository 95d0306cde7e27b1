#!/usr/bin/env bash
# Builds and proves the packages of a release. Installs its tools into target/ the first time.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=cluster-tests/need.sh
. cluster-tests/need.sh

usage='release/run.sh all       runs every test, then build with the given options, then prove --from-source
release/run.sh build     makes all packages in target/packages; --help lists its options
release/run.sh prove     installs each in an empty folder and uses it; --from-source adds cargo, which compiles everything anew
release/run.sh sync      copies the version of Cargo.toml to the other manifests
release/run.sh lint      checks all shell and Python scripts, and that sync would change nothing

Paths are relative to the repository.'

tools=target/release-tools
export PYTHONPATH=$PWD/release

install_tools() {
  if ! cmp --silent release/requirements.txt "$tools/requirements.txt"; then
    python3 -m venv --clear "$tools"
    "$tools/bin/pip" install --quiet --no-compile --disable-pip-version-check --requirement release/requirements.txt
    cp release/requirements.txt "$tools"
  fi
}

case ${1:-} in
  all)
    if [[ -e target/packages || " $* " == *' --out'* ]]; then
      echo 'all writes to target/packages: remove that folder, and give no --out' >&2
      exit 64 # EX_USAGE
    fi
    BUILD_PROFILE=dist ./test.sh usual release
    release/run.sh build "${@:2}"
    release/run.sh prove --from-source
    ;;
  build)
    install_tools
    [[ " $* " == *' --without-image '* ]] || need buildah
    [[ " $* " == *' --without-chart '* ]] || cluster-tests/conda-forge.sh kubectl-helm
    "$tools/bin/python" -m packages "${@:2}"
    ;;
  prove)
    install_tools
    need ip=iproute2
    # Packages without a chart need no helm.
    cluster-tests/conda-forge.sh kubectl-helm || [[ $? == 69 ]]
    PYTHONPATH+=:$PWD/cluster-tests/python "$tools/bin/pytest" -p not_checked release/proofs "${@:2}"
    ;;
  sync)
    python3 -m packages.manifests
    ;;
  lint)
    install_tools
    python3 -m packages.manifests --check
    find . \( -name target -o -name node_modules -o -name .venv -o -name .git \) -prune -o -name '*.sh' -print0 |
      xargs -0 "$tools/bin/shellcheck" --external-sources .ci/run release/debian/* cluster-tests/no-services/*
    "$tools/bin/ruff" format --no-cache --check release cluster-tests
    "$tools/bin/ruff" check --no-cache release cluster-tests
    "$tools/bin/mypy" --strict --cache-dir "$tools/mypy" release/packages release/proofs cluster-tests/python
    client/node/build.sh
    client/node/node_modules/.bin/tsc --project release
    ;;
  *)
    echo "$usage" >&2
    exit 64 # EX_USAGE
    ;;
esac
