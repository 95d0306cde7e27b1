# shellcheck shell=bash
# Sourced by other scripts.

# Installs a Debian package that provides a command, as root or through sudo.
need() {
  local command=$1 package=$2
  command -v "$command" > /dev/null || install_packages "$package"
}

# Installs Debian packages.
install_packages() {
  local root=()
  [ "$(id -u)" = 0 ] || root=(sudo)
  echo "installing $* with apt-get" >&2
  "${root[@]}" apt-get update -q
  # RUNLEVEL=1: installing a server package must not start the server, for instance on Redis's own port.
  "${root[@]}" env DEBIAN_FRONTEND=noninteractive RUNLEVEL=1 apt-get install -qy --no-install-recommends "$@"
}
