# shellcheck shell=bash
# Sourced by the scripts of this folder.

# Waits until a command succeeds.
until_so() {
  local end=$((SECONDS + 180)) output
  until output=$("$@" 2>&1); do
    ((SECONDS < end)) || { echo "still fails after 180 s: $*: $output" >&2; return 1; }
    sleep 0.3
  done
}

only_inside() {
  [[ -e /run/carillon-kubernetes ]] || { echo "$0 runs only inside of cluster-tests/kubernetes/run.sh" >&2; exit 64; }
}

cgroup_version() {
  if [[ -e /sys/fs/cgroup/cgroup.controllers ]]; then echo 2; else echo 1; fi
}

# The folders of a control group, one for each hierarchy. In version 1 it is below the group of this process. In version 2 a group with
# processes cannot pass on controllers, so it is below the root.
cgroup_folders() {
  local controllers path
  if [[ $(cgroup_version) == 2 ]]; then
    echo "/sys/fs/cgroup/$1"
    return
  fi
  while IFS=: read -r _ controllers path; do
    controllers=${controllers#name=}
    path=/sys/fs/cgroup/${controllers:-unified}${path%/daemons}
    [[ ! -d $path ]] || echo "$path/$1"
  done < /proc/self/cgroup
}

# Creates a control group, and moves this shell into it.
join_cgroup() {
  local folder file
  for folder in $(cgroup_folders "$1"); do
    mkdir -p "$folder"
    if [[ $folder == */cpuset/* ]]; then
      for file in cpuset.cpus cpuset.mems; do cat "$folder/../$file" > "$folder/$file"; done
    fi
    echo $$ > "$folder/cgroup.procs"
  done
}

# Fails while the group has processes.
remove_cgroup() {
  local folder
  for folder in $(cgroup_folders "$1"); do
    [[ ! -d $folder ]] || find "$folder" -depth -type d -exec rmdir {} + || return 1
  done
}
