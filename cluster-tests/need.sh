# shellcheck shell=bash
# Sourced by other scripts.

no_services=$(realpath "$(dirname "${BASH_SOURCE[0]}")/no-services")

is_installed() {
  command -v "$1" > /dev/null || [[ $1 == /* && -e $1 ]]
}

# missing_packages WHAT[=PACKAGE,...]...: prints the packages of the commands or absolute paths that are not installed. By default, the
# package has the name of the command.
missing_packages() {
  local entry
  for entry in "$@"; do
    is_installed "${entry%=*}" || echo "${entry#*=}"
  done | tr , '\n' | sort --unique
}

# Installs the missing Debian packages, as root or through sudo. Takes the arguments of missing_packages. Name all in one call, because each
# run of apt-get takes seconds.
need() {
  local packages
  mapfile -t packages < <(missing_packages "$@")
  ((${#packages[@]} > 0)) || return 0
  local root=()
  [ "$(id -u)" = 0 ] || root=(sudo)
  echo "installing ${packages[*]} with apt-get" >&2
  "${root[@]}" apt-get update -q
  # A package must neither start nor enable its server, for instance on Redis's own port. Its scripts do that with programs from their
  # PATH, so they get ours. A policy-rc.d would change the machine, and would leave the server enabled.
  "${root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -qy --no-install-recommends \
    --option "DPkg::Path=$no_services:/usr/sbin:/usr/bin:/sbin:/bin" "${packages[@]}"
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
