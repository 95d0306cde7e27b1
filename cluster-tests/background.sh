# shellcheck shell=bash
# Sourced by test.sh: steps that run beside the others. Their output is printed when they have ended.

# The log of each job, by its process id.
background_logs=()

# in_background NICENESS FUNCTION...: runs the functions one after the other, until one fails.
in_background() {
  local log name
  log=$(mktemp)
  echo "in the background, with the log $log: ${*:2}"
  # Job control gives it a process group, so that stop_background reaches its children.
  set -m
  (
    set +m
    renice -n "$1" -p "$BASHPID" > /dev/null 2>&1 || true
    for name in "${@:2}"; do "$name"; done
  ) < /dev/null > "$log" 2>&1 &
  set +m
  background_logs[$!]=$log
}

# Exits if a job has failed.
wait_for_background() {
  local job status=0
  for job in "${!background_logs[@]}"; do
    wait "$job" || status=$?
    cat "${background_logs[job]}"
    rm "${background_logs[job]}"
    unset 'background_logs[job]'
    [[ $status == 0 ]] || exit "$status"
  done
}

stop_background() {
  local job
  for job in $(jobs -pr); do
    kill -- "-$job" 2> /dev/null || true
  done
}
