#!/bin/sh
# For need.sh: registers a new service of System V as disabled.
[ "${2:-}" != defaults ] || set -- "$1" defaults-disabled
exec /usr/sbin/update-rc.d "$@"
