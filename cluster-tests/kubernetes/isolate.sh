#!/usr/bin/env bash
# Runs a command as if on a machine of its own. It has no network, sees only its own processes and control groups, and can change
# no setting of the kernel except those of its network. SIGKILL to this process ends everything in it.
#
#   isolate.sh NAME COMMAND...
set -euo pipefail
# shellcheck source=cluster-tests/kubernetes/common.sh
. "$(dirname "$0")/common.sh"

mount_own_cgroups() {
  local version mounts type folder options
  version=$(cgroup_version)
  mounts=$(findmnt --raw --noheadings --types cgroup,cgroup2 --output FSTYPE,TARGET,FS-OPTIONS | grep ' /sys/fs/cgroup')
  umount --recursive /sys
  mount -t sysfs -o ro sysfs /sys
  [[ $version == 2 ]] || mount -t tmpfs -o mode=755 tmpfs /sys/fs/cgroup
  while read -r type folder options; do
    mkdir -p "$folder"
    mount -t "$type" -o "$options" "$type" "$folder"
  done <<< "$mounts"
  join_cgroup daemons
  if [[ $version == 2 ]]; then
    sed 's/[a-z_]\+/+&/g' /sys/fs/cgroup/cgroup.controllers > /sys/fs/cgroup/cgroup.subtree_control
  fi
}

# By default, the whole group would get as much processor time as one other process.
raise_weight() {
  local folder
  for folder in "$@"; do
    [[ ! -e $folder/cpu.shares ]] || echo 4096 > "$folder/cpu.shares"
    [[ ! -e $folder/cpu.weight ]] || echo 400 > "$folder/cpu.weight"
  done
}

# Each step needs the namespaces of the one before it.
case ${ISOLATED:-} in
  '')
    mapfile -t folders < <(cgroup_folders "$1")
    join_cgroup "$1"
    raise_weight "${folders[@]}"
    ISOLATED=mounts exec unshare --net --mount --propagation slave --uts --ipc --cgroup "$0" "$@"
    ;;
  mounts)
    mount_own_cgroups
    ISOLATED=processes exec unshare --pid --fork --kill-child --mount-proc --propagation slave tini-static -- "$0" "$@"
    ;;
  processes)
    mount --bind /proc/sys /proc/sys
    mount --bind /proc/sys/net /proc/sys/net
    mount -o remount,bind,ro /proc/sys
    mount -t tmpfs tmpfs /run
    touch /run/carillon-kubernetes
    hostname "$1"
    ip link set lo up
    exec env --unset ISOLATED "${@:2}"
    ;;
esac
