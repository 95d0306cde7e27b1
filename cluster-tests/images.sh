# shellcheck shell=bash
# Images without a base image from a registry. buildah stores them where CONTAINERS_STORAGE_CONF says.

# Adds a program of this machine and its libraries to the files of an image.
add_program() {
  local files=$1 program library
  program=$(command -v "$2")
  install -D "$program" "$files/usr/local/bin/$2"
  for library in $(ldd "$program" 2> /dev/null | grep -o '/[^ ]*'); do
    install -D "$library" "$files$library"
  done
}

# Builds an image of these files. Standard input has the other lines of its Dockerfile.
build_image() {
  local files=$1 tag=$2
  { printf 'FROM scratch\nCOPY . /\n'; cat; } > "$files.Dockerfile"
  buildah bud --quiet --format docker --isolation chroot --file "$files.Dockerfile" --tag "$tag" "$files" > /dev/null
}

# The files of the chat's image, with this machine's Node.js. Needs the registry of npm.
add_chat() {
  local files=$1 chat=$2 install
  mkdir -p "$files/app"
  tar --directory "$chat" --exclude node_modules --create . | tar --directory "$files/app" --extract
  install=$(sed -n 's/^RUN \(npm ci.*\) && npm cache.*/\1/p' "$chat/Dockerfile")
  (cd "$files/app" && $install --no-audit --no-fund > /dev/null)
  add_program "$files" node
}

build_chat_image() {
  grep -E '^(WORKDIR|ENV|USER|EXPOSE|CMD) ' "$1/app/Dockerfile" | build_image "$1" "$2"
}
