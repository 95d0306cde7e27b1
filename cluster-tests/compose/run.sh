#!/usr/bin/env bash
# Runs deploy/compose.yaml with podman-compose in separate network, mount and process namespaces, as root: three nodes form a
# cluster, users chat, each node is killed and returns, and the chat keeps its connections to the sidecars. Before that, it runs
# the checks of containers.sh.
#
#   CARILLON_BIN=PATH ./run.sh
#
# Base images are not available everywhere: the broker's image is the last stage of its Dockerfile with this binary, the chat's
# image consists of the lines of its Dockerfile with this machine's Node.js.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
repository=$(realpath ../..)
# shellcheck source=cluster-tests/namespaces.sh
. ../namespaces.sh
# shellcheck source=cluster-tests/images.sh
. ../images.sh
# shellcheck source=cluster-tests/compose/containers.sh
. ./containers.sh

if [[ ${1:-} != inside ]]; then
  # shellcheck source=cluster-tests/need.sh
  . ../need.sh
  need_namespaces compose.yaml
  # netavark runs iptables, and its package does not depend on it.
  need podman buildah crun iptables /usr/lib/podman/netavark=netavark /usr/lib/podman/aardvark-dns=aardvark-dns
  tools=$repository/target/compose-tools/1.6.0
  [[ -x $tools/bin/podman-compose ]] || { python3 -m venv "$tools" && "$tools/bin/pip" install --quiet --no-compile podman-compose==1.6.0; }
  work=$(mktemp --directory)
  # Volumes and layers are mounted in the namespace, which is gone by then.
  trap 'rm -rf "$work"' EXIT
  # The chat's Dockerfile installs packages from a registry, which is not reachable from the namespace.
  add_chat "$work/chat" ../../deploy/examples/socketio-chat
  [[ -d ../compat/node_modules/socket.io-client ]] || npm ci --no-audit --no-fund --prefix ../compat
  in_namespaces --net env PATH="$tools/bin:$PATH" WORK="$work" bash "$PWD/run.sh" inside
  exit
fi

fail() {
  printf '%s\n' "$1" >&2
  podman ps --all >&2 || true
  for name in $(podman ps --all --quiet); do podman logs --names --tail 20 "$name" >&2 || true; done
  exit 1
}

# Waits until a command succeeds.
until_so() {
  local what=$1 end=$((SECONDS + 30))
  shift
  # A new container can change the MAC address of the bridge. The others would keep the old one, and not reach the resolver.
  for pid in $(podman ps --format '{{.Pid}}'); do nsenter --target "$pid" --net ip neighbour flush all; done
  while ((SECONDS < end)); do
    "$@" && return
    sleep 0.1
  done
  fail "after 30 seconds: $what"
}

: "${WORK:?set above}"
# --- engine: everything in this namespace and under $WORK ---
ip link set lo up
mount_own
export CONTAINERS_CONF=$WORK/containers.conf CONTAINERS_STORAGE_CONF=$WORK/storage.conf
cat > "$CONTAINERS_CONF" << CONF
[containers]
cgroups = "disabled"
log_driver = "k8s-file"
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
[engine]
cgroup_manager = "cgroupfs"
events_logger = "none"
runtime = "crun"
[network]
network_backend = "netavark"
network_config_dir = "$WORK/networks"
CONF
cat > "$CONTAINERS_STORAGE_CONF" << CONF
[storage]
driver = "overlay"
graphroot = "$WORK/images"
runroot = "/run/containers-of-this-test"
CONF

# --- images ---

deploy=$repository/deploy
STORAGE_DRIVER=overlay "$deploy/image/build-without-docker.sh" "$CARILLON_BIN" localhost/carillon > "$WORK/build.log" 2>&1 || { cat "$WORK/build.log"; exit 1; }
build_chat_image "$WORK/chat" localhost/carillon-chat

check_redis_services
check_documented_services

# --- the project, unchanged, with its own secret ---
mkdir "$WORK/deploy"
cp "$deploy/compose.yaml" "$WORK/deploy"
mkdir -m 700 "$WORK/deploy/secrets"
openssl rand -hex 32 > "$WORK/deploy/secrets/cluster-secret"
compose() { timeout 180 podman-compose --file "$WORK/deploy/compose.yaml" "$@"; }
carillon() { podman exec "carillon_$1_1" /usr/local/bin/carillon "${@:2}"; }
in_view() { [[ $(carillon "$1" nodes --json | grep -o '"in_view":true,"lag"' | wc -l) == "$2" ]]; } 2> /dev/null

# Nothing is built or downloaded.
compose up --detach --no-build > "$WORK/up.log" 2>&1 || { cat "$WORK/up.log"; fail 'compose up'; }
until_so 'three nodes are in the view' in_view node-a 3
for name in node-{a,b,c} sidecar-{a,b}; do podman healthcheck run "carillon_${name}_1" > /dev/null || fail "$name is not healthy"; done
for port in 16379 16380 16381; do
  until_so "port $port is published" "$CARILLON_BIN" pub --server "127.0.0.1:$port" news hello > /dev/null
done
coproc people { node ../tests/kube/talk.mjs "$repository/cluster-tests/compat/node_modules" http://127.0.0.1:3000 http://127.0.0.1:3001; }
talk() {
  local told
  echo >&"${people[1]}"
  read -r -t 30 told <&"${people[0]}" || fail "people do not hear each other $1"
  printf '%s: %s\n' "$1" "$told"
  # shellcheck disable=SC2016
  [[ $told == *'"twice":false,"connects":1'* ]] || fail "a message twice, or a lost page, $1"
}
talk 'all is well'
chat_logs() { podman logs carillon_chat-a_1 && podman logs carillon_chat-b_1; } 2>&1
outages() { chat_logs | grep --count 'is away' || true; }
before=$(outages)
witness=node-c
for victim in node-{a,b,c}; do
  podman kill --signal KILL "carillon_${victim}_1" > /dev/null
  talk "$victim is killed"
  until_so 'the others have noticed' in_view "$witness" 2
  podman start "carillon_${victim}_1" > /dev/null
  # The node itself first shows the view from before its death.
  until_so 'it is back' in_view "$witness" 3
  talk 'it is back'
  witness=$victim
done
[[ $(outages) == "$before" ]] || fail 'the chat has lost a connection to its sidecar'
compose down --timeout 20 > "$WORK/down.log" 2>&1 || { cat "$WORK/down.log"; fail 'compose down'; }
echo 'compose.yaml: all is well'
