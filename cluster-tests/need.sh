# shellcheck shell=bash
# Sourced by other scripts.

is_installed() {
  command -v "$1" > /dev/null || [[ $1 == /* && -e $1 ]]
}

# need WHAT PACKAGE...: installs the Debian packages that provide a command or an absolute path, as root or through sudo.
need() {
  is_installed "$1" || install_packages "${@:2}"
}

# Prints the packages that the calls of `need` in these scripts would install.
missing_packages() {
  local what packages
  sed -nE 's/^([^#]*\|\|)? *need ([^$#]+)$/\2/p' "$@" | while read -r what packages; do
    is_installed "$what" || echo "$packages"
  done | sort --unique | xargs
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

# Installs a tool from conda-forge. Without micromamba it records a skip and returns false. Call it in the root of the checkout.
has_tool() {
  local status=0
  cluster-tests/conda-forge.sh "$1" || status=$?
  case $status in
    0) return 0 ;;
    69) cluster-tests/not-checked.sh "$1" 'install micromamba, which gets it from conda-forge' || exit ;;
    *) exit "$status" ;;
  esac
  return 1
}

# Whether this is the Rust for which lints and counts of instructions hold. Call it in the root of the checkout.
has_pinned_rust() {
  [[ $(rustc --version) == "rustc $(cat .ci/rust-version) "* ]]
}
