#!/usr/bin/env bash
# Starts the control plane, a switch and four hosts, and runs a command beside the control plane.
#
#   STATE=EMPTY_FOLDER IMAGES=FOLDER cluster.sh COMMAND...
set -euo pipefail
here=$(dirname "$0")
# shellcheck source=cluster-tests/kubernetes/common.sh
. "$here/common.sh"
only_inside
export HOME=$STATE TMPDIR=$STATE/temporary KUBECONFIG=$STATE/kubeconfig
# The programs of Kubernetes need less processor time with fewer collections of garbage.
export GOGC=300
api=https://10.77.0.1:6443

protect_the_machine() {
  mkdir "$STATE"/{temporary,logs,keys}
  # Shared: the hosts see a disk that a test mounts later.
  mount --bind --make-shared "$STATE" "$STATE"
  # With systemd-resolved, the file is a link into /run, which is empty here.
  local resolver
  resolver=$(readlink -m /etc/resolv.conf)
  [[ $resolver != /run/* ]] || install -D /dev/null "$resolver"
  echo 'nameserver 10.96.0.10' > "$STATE/resolv.conf"
  mount --bind "$STATE/resolv.conf" "$resolver"
  mount -o remount,bind,ro /
}

start_switch() {
  ip link add switch address 02:77:00:00:00:01 type bridge
  ip address add 10.77.0.1/24 dev switch
  ip link set switch up
  echo 0 > /proc/sys/net/bridge/bridge-nf-call-iptables
  echo 0 > /proc/sys/net/ipv4/ip_forward
  # Tests reach Services through the kube-proxy of the host for applications.
  ip route add 10.96.0.0/16 via 10.77.0.14
}

create_keys() {
  local token
  token=$(openssl rand -hex 16)
  echo "$token,admin,admin,system:masters" > tokens
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=api -keyout api.key -out api.crt \
    -addext subjectAltName=IP:10.77.0.1,IP:10.96.0.1 -addext basicConstraints=critical,CA:FALSE
  openssl ecparam -genkey -noout -name prime256v1 -out accounts.key
  kubectl config set-cluster test --server "$api" --certificate-authority api.crt --embed-certs
  kubectl config set-credentials admin --token "$token"
  kubectl config set-context test --cluster test --user admin
  kubectl config use-context test
} > "$STATE/logs/keys" 2>&1

daemon() {
  nice -n 5 "$@" > "$STATE/logs/$1" 2>&1 &
}

start_control_plane() {
  daemon etcd --data-dir /run/etcd --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379 \
    --listen-peer-urls http://127.0.0.1:2380
  daemon kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address 10.77.0.1 --bind-address 10.77.0.1 \
    --tls-cert-file api.crt --tls-private-key-file api.key --token-auth-file tokens --authorization-mode RBAC \
    --service-cluster-ip-range 10.96.0.0/16 --service-account-issuer "$api" --service-account-key-file accounts.key \
    --service-account-signing-key-file accounts.key --kubelet-preferred-address-types InternalIP
  until_so kubectl get --raw /readyz
  local common=(--kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 --kube-api-qps 200)
  daemon kube-controller-manager "${common[@]}" --root-ca-file api.crt --service-account-private-key-file accounts.key \
    --flex-volume-plugin-dir /run/flex
  daemon kube-scheduler "${common[@]}"
  # Tests poll through it: each start of kubectl takes a tenth of a second of processor time.
  daemon kubectl proxy --port 8001
}

start_hosts() {
  local host image
  for host in host{1..4}; do "$here/host.sh" boot "$host"; done
  for host in host{1..4}; do
    until_so "$here/host.sh" run "$host" ctr version
  done
  for image in host{1..4}/{pause,carillon} host{3,4}/coredns host4/carillon-chat; do
    "$here/host.sh" run "${image%/*}" ctr --namespace k8s.io images import "$IMAGES/${image#*/}.tar" > /dev/null
  done
  until_so kubectl wait --for condition=Ready node/host{1..4}
  kubectl taint node host4 applications:NoSchedule > /dev/null
}

trap 'tail -n 15 "$STATE"/logs/* >&2' EXIT
protect_the_machine
start_switch
cd "$STATE/keys"
create_keys
start_control_plane
cd "$OLDPWD"
start_hosts
kubectl create --filename "$here/addons.yaml" > /dev/null
kubectl wait --namespace kube-system daemonset/coredns --for "jsonpath={.status.numberReady}=2" --timeout 180s > /dev/null
echo "$(kubelet --version) with cgroup v$(cgroup_version) is ready after $SECONDS s"
exec "$@"
