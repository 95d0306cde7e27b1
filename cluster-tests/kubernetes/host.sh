#!/usr/bin/env bash
# A host of the cluster, host1 to host4.
#
#   host.sh boot HOST
#   host.sh kill HOST              a power failure: no packet announces it, and the disk stays
#   host.sh run HOST COMMAND...
set -euo pipefail
here=$(dirname "$0")
# shellcheck source=cluster-tests/kubernetes/common.sh
. "$here/common.sh"
only_inside
host=$2 number=${2#host} disk=$STATE/$2

first_process() {
  pgrep --exact --parent "$(cat "$disk/pid")" tini-static
}

# As behind a cloud's router, a dead host is silent: no failed ARP reports it.
route_to() {
  ip neighbour replace "10.77.0.1$1" lladdr "02:77:00:00:00:1$1" dev "$2" nud permanent
  ip route replace "10.244.$1.0/24" via "10.77.0.1$1"
}

boot() {
  mkdir -p "$disk"/{lib,log,etc,overlay}
  "$here/isolate.sh" "$host" "$0" init "$host" >> "$STATE/logs/$host" 2>&1 < /dev/null &
  echo $! > "$disk/pid"
  until_so first_process
  ip link add "$host" type veth peer name eth0 address "02:77:00:00:00:1$number" netns "$(first_process)"
  ip link set "$host" master switch up
  route_to "$number" switch
}

power_off() {
  ip link delete "$host"
  kill -KILL "$(first_process)"
  until_so remove_cgroup "$host"
}

mount_disk() {
  local setting
  mount --bind "$disk/lib" /var/lib
  mount --bind "$disk/log" /var/log
  mount -t overlay -o "lowerdir=/etc,upperdir=$disk/etc,workdir=$disk/overlay" overlay /etc
  rm -f /etc/resolv.conf /etc/machine-id
  echo 'nameserver 127.0.0.1' > /etc/resolv.conf
  printf '%032d\n' "$number" > /etc/machine-id
  # The kubelet would set these values in the machine's kernel, and read the kernel's log.
  for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    echo "${setting#*=}" > "/run/${setting##*/}"
    mount --bind "/run/${setting##*/}" "/proc/sys/${setting%=*}"
  done
  mount --bind /dev/null /dev/kmsg
  mount --make-rshared /
}

connect() {
  local other
  until_so ip link show eth0
  ip address add "10.77.0.1$number/24" dev eth0
  ip link set eth0 up
  # A packet to a Service needs some route before kube-proxy's rules see it.
  ip route add 10.96.0.0/16 via 10.77.0.1
  for other in {1..4}; do
    [[ $other == "$number" ]] || route_to "$other" eth0
  done
  echo 1 | tee /proc/sys/net/{ipv4/ip_forward,bridge/bridge-nf-call-iptables} > /dev/null
  echo 0 | tee /proc/sys/net/ipv4/conf/{all,eth0}/send_redirects > /dev/null
  mkdir /run/networks
  sed "s/NUMBER/$number/" "$here/pods.conflist" > /run/networks/pods.conflist
  ln -s "$(dirname "$(command -v kubelet)")/../lib/cni" /run/plugins
}

init() {
  [[ $(hostname) == "$host" ]]
  mount_disk
  connect
  containerd --config "$here/containerd.toml" &
  until_so ctr version
  kubelet --config "$here/kubelet.yaml" --kubeconfig "$KUBECONFIG" --node-ip "10.77.0.1$number" \
    --node-labels "topology.kubernetes.io/zone=zone$number" &
  # The size of the table of connections is a setting of the machine.
  kube-proxy --kubeconfig "$KUBECONFIG" --cluster-cidr 10.244.0.0/16 --conntrack-max-per-core 0 --oom-score-adj 0 \
    --bind-address "10.77.0.1$number" &
  wait
}

case $1 in
  boot) boot ;;
  init) init ;;
  kill) power_off ;;
  run) exec nsenter --target "$(first_process)" --mount --net --pid --uts --ipc --cgroup "${@:3}" ;;
  *)
    echo "unknown command '$1': use boot, kill or run" >&2
    exit 64
    ;;
esac
