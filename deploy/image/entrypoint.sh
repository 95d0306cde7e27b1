#!/bin/sh
# The entry point of the image. It takes the commands of Carillon and those of Redis's images. The names redis-server,
# redis-cli, valkey-server and valkey-cli are links to it.
set -eu
carillon=/usr/local/bin/carillon

# Keeps the data in the volume that was mounted for Redis, unless the node has another folder.
use_volume_of_redis() {
  [ "${CARILLON_DATA_DIR:-}" = /var/lib/carillon/data ] && [ ! -e "$CARILLON_DATA_DIR" ] || return 0
  for volume in /var/lib/carillon /data /bitnami/redis/data /bitnami/valkey/data /bitnami; do
    grep -q " $volume " /proc/self/mounts || continue
    [ "$volume" != /var/lib/carillon ] || return 0
    CARILLON_DATA_DIR=$volume/carillon
    if [ ! -w "$volume" ] && [ ! -w "$CARILLON_DATA_DIR" ]; then
      echo "carillon: cannot write to the volume $volume; run the service as its owner, with user: \"$(stat -c %u:%g "$volume")\"" >&2
      exit 64
    fi
    return 0
  done
}

case $0 in
  *-server | *-cli) set -- "$0" "$@" ;;
esac
case ${1:-} in
  --version | --help) ;;
  # The first flag decides: Carillon's help rejects one of Redis.
  --*)
    "$carillon" "${1%%=*}=" --help > /dev/null 2>&1 && exec "$carillon" "$@"
    set -- redis-server "$@"
    ;;
  '' | *.conf) set -- redis-server "$@" ;;
esac

case ${1##*/} in
  redis-server | valkey-server)
    shift
    use_volume_of_redis
    exec "$carillon" redis-server "$@"
    ;;
  redis-cli | valkey-cli)
    shift
    exec "$carillon" redis-cli "$@"
    ;;
  sh) exec "$@" ;;
  bash | *.sh | redis-* | valkey-*)
    echo "carillon: this image does not run ${1%% *}; begin the command with redis-server, or with sh" >&2
    exit 64
    ;;
esac
exec "$carillon" "$@"
