#!/usr/bin/env bash
# Runs the scenarios of cluster-tests/tests/kube on a real Kubernetes.
#
#   run.sh                    those of ./test.sh
#   run.sh all                also those that only a release runs
#   run.sh FILTER...          those whose names contain a filter, one by one
#   run.sh exec COMMAND...    a command beside an empty cluster, such as bash
#   run.sh install            only installs the programs and packages
set -euo pipefail
cd "$(dirname "$0")/../.."
here=$PWD/cluster-tests/kubernetes tools=$PWD/target/tools
. cluster-tests/need.sh
. cluster-tests/kubernetes/common.sh
export CARILLON_BIN=${CARILLON_BIN:-$PWD/target/release/carillon}
export PATH=$tools/kubectl-helm/bin:$tools/containerd/usr/bin:$tools/kubernetes/bin:$PATH

skip() {
  exec cluster-tests/not-checked.sh kubernetes "$1"
}

install_programs() {
  [[ $(id -u) == 0 ]] || skip 'needs root'
  unshare --net --mount --pid --cgroup --fork true || skip 'needs permission to create namespaces'
  [[ -d /proc/sys/net/bridge ]] || skip 'needs a module of the kernel: modprobe br_netfilter'
  has_tool kubernetes && has_tool kubectl-helm || exit 0
  need buildah iptables openssl prometheus redis-server ip=iproute2 nft=nftables pgrep=procps tini-static=tini
  # Only unpacked: the package would start a daemon, or replace that of Docker.
  if [[ ! -x $tools/containerd/usr/bin/ctr ]]; then
    mkdir -p "$tools/containerd"
    apt-get update -qq
    (cd "$tools/containerd" && apt-get download -qq containerd && dpkg --extract containerd_*.deb .)
  fi
}

# Starts a cluster in the background, which ends with the command.
start_cluster() {
  local name=carillon-$$-$1
  mkdir "$work/$1"
  # A clean environment: the proxies and the cluster of the user must stay outside.
  setpriv --pdeathsig KILL env --ignore-environment --default-signal=INT,QUIT \
    PATH="$PATH" TERM="${TERM:-}" STATE="$work/$1" IMAGES="$work/images" \
    CARILLON_TEST_SEED="${CARILLON_TEST_SEED:-}" CARILLON_CHAOS_ROUNDS="${CARILLON_CHAOS_ROUNDS:-}" \
    "$here/isolate.sh" "$name" "$here/cluster.sh" "${@:2}" <&0 &
  clusters[$name]=$!
}

clean_up() {
  local name
  jobs -pr | xargs --no-run-if-empty kill -KILL || true
  for name in "${!clusters[@]}"; do until_so remove_cgroup "$name"; done
  rm -rf "$work"
}

build_scenarios() {
  cluster-tests/cargo.sh test --test kube --no-run --message-format json-render-diagnostics |
    jq --raw-output 'select(.target.name == "kube").executable'
}

install_programs
cluster-tests/compat/install.sh < /dev/null
[[ ${1:-} != install ]] || exit 0
[[ -x $CARILLON_BIN ]] || { echo "there is no $CARILLON_BIN: run cargo build --release" >&2; exit 64; }
if [[ ${1:-} != exec ]]; then
  # Otherwise one cluster would take the terminal, and with it Ctrl-C.
  exec < /dev/null
  scenarios=$(build_scenarios)
fi
declare -A clusters=()
work=$(mktemp --directory)
trap clean_up EXIT
mkdir "$work/images"
if [[ $* == all || $* == *released* ]]; then
  mkdir "$work/images/released"
  cluster-tests/upgrade.sh export "$work/images/released"
fi
unshare --mount "$here/archives.sh" "$work/images"

case ${1:-} in
  exec) start_cluster own "${@:2}" ;;
  '' | all)
    # A scenario that drains or kills hosts needs them for itself.
    start_cluster hosts "$scenarios" ${1:+--include-ignored} --test-threads 1 --nocapture hosts::
    start_cluster shared "$scenarios" ${1:+--include-ignored} --test-threads 6 --skip hosts::
    ;;
  *) start_cluster own "$scenarios" --include-ignored --test-threads 1 --nocapture "$@" ;;
esac
failed=0
for cluster in "${clusters[@]}"; do
  wait "$cluster" || failed=1
done
((failed == 0))
