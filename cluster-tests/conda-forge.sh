#!/usr/bin/env bash
# Installs programs that Debian lacks, or has only in older versions, from conda-forge into target/tools/NAME/bin.
# Exits with 69 if they are missing and micromamba is, too.
#
#   cluster-tests/conda-forge.sh NAME
set -euo pipefail
cd "$(dirname "$0")/.."

case ${1:-} in
  kubectl-helm) packages=(kubernetes-client=1.34 kubernetes-helm=4) ;;
  kubernetes) packages=(kubernetes-server=1.34 kubernetes-node=1.34 etcd coredns runc cni-plugins jq) ;;
  redis) packages=(redis-server=8.8) ;;
  valkey) packages=(valkey-server=9.1) ;;
  etcd) packages=(etcd) ;;
  actionlint) packages=(actionlint=1.7) ;;
  cargo-deny) packages=(cargo-deny) ;;
  macos-rust) packages=(rust=1.96 rust-std-aarch64-apple-darwin=1.96 zig) ;;
  *)
    echo "unknown name '${1:-}': see the list in $0" >&2
    exit 64
    ;;
esac

folder=$PWD/target/tools/$1
mkdir -p target/tools
# Several tests can ask at the same time.
exec 9> "$folder.lock"
flock 9
[[ $(cat "$folder/installed" 2> /dev/null) != "${packages[*]}" ]] || exit 0
if ! command -v micromamba > /dev/null; then
  echo "install micromamba to get ${packages[*]} from conda-forge" >&2
  exit 69 # EX_UNAVAILABLE
fi

echo "installing ${packages[*]} from conda-forge into target/tools/$1" >&2
rm -rf "$folder"
micromamba create --yes --quiet --prefix "$folder" --override-channels --channel conda-forge "${packages[@]}" >&2
echo "${packages[*]}" > "$folder/installed"
