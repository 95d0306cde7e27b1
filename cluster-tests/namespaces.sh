# shellcheck shell=bash
# For scripts that run a second time in their own namespaces, as `SCRIPT inside`.

not_checked=$(realpath "$(dirname "${BASH_SOURCE[0]}")/not-checked.sh")

# Records a skip and exits where such namespaces cannot be created.
need_namespaces() {
  if [[ $(id -u) != 0 ]] || ! unshare --net --mount --pid --fork true 2> /dev/null; then
    "$not_checked" namespaces "$1 needs root"
    exit
  fi
}

# Runs a command in its own namespaces; nothing of it is left when it exits. Options for more namespaces come first, such as
# --net.
in_namespaces() {
  unshare --mount --pid --fork --kill-child --mount-proc --propagation private "$@"
}

# Inside: prepares what container and service managers expect of a current machine.
mount_own() {
  # Not the kernel's old control groups, and only those of this namespace.
  umount --recursive /sys/fs/cgroup
  mount -t cgroup2 none /sys/fs/cgroup
  mount -t tmpfs none /run
}
