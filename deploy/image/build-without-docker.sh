#!/bin/sh
# Builds the image from an existing binary with buildah, without a daemon or a base image. It runs only the last stage of the
# Dockerfile.
#
#   build-without-docker.sh BINARY TAG [FOLDER_WITH_LICENCES]
#
# STORAGE_DRIVER selects buildah's storage: vfs works everywhere.
set -eu
binary=$1
tag=$2
here=$(cd "$(dirname "$0")" && pwd)
context=$(mktemp -d)
trap 'rm -rf "$context"' EXIT
"$here/rootfs.sh" "$binary" "$context/image"
if [ $# -gt 2 ]; then
  cp -R "$3" "$context/image/usr/share/doc/carillon"
fi
# The lines above replace the first stage.
sed -n '/^FROM scratch$/,$p' "$here/../Dockerfile" | sed 's|--from=build ||; s|^\(COPY.*\) /image/|\1 image/|' > "$context/Dockerfile"
buildah --storage-driver "${STORAGE_DRIVER:-vfs}" bud --format docker --isolation chroot --file "$context/Dockerfile" --tag "$tag" "$context"
