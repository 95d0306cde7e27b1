#!/usr/bin/env bash
# Builds the images that the hosts import, as FOLDER/NAME.tar. Run it in a mount namespace of its own.
#
#   CARILLON_BIN=PATH archives.sh FOLDER
set -euo pipefail
repository=$(realpath "$(dirname "$0")/../..")
# shellcheck source=cluster-tests/images.sh
. "$repository/cluster-tests/images.sh"
version=$(sed -n 's/^version = "\(.*\)"/\1/p' "$repository/Cargo.toml")
cd "$1"
export CONTAINERS_STORAGE_CONF=$PWD/storage.conf
printf '[storage]\ndriver = "vfs"\ngraphroot = "%s/layers"\nrunroot = "%s/run"\n' "$PWD" "$PWD" > storage.conf

"$repository/deploy/image/build-without-docker.sh" "$CARILLON_BIN" carillon > build.log 2>&1 || { cat build.log; exit 1; }
if [[ -d released ]]; then
  "$repository/deploy/image/build-without-docker.sh" released/carillon released > build.log 2>&1 || { cat build.log; exit 1; }
  buildah push --quiet released docker-archive:released.tar:carillon:released
fi
add_chat chat "$repository/deploy/examples/socketio-chat"
# A second application shares the image, because each copy of Node.js takes seconds to build and import.
cp "$repository/cluster-tests/tests/kube/unchanged.mjs" chat/app
node_redis=$(jq --raw-output .version "$repository/cluster-tests/compat/node_modules/redis6/package.json")
(cd chat/app && npm install --no-save --omit dev --no-audit --no-fund "redis@$node_redis" > /dev/null)
add_program chat redis-server
build_chat_image chat carillon-chat
add_program pause sleep
printf 'USER 65535\nENTRYPOINT ["sleep", "infinity"]\n' | build_image pause pause
add_program coredns coredns
echo 'ENTRYPOINT ["coredns"]' | build_image coredns coredns

for image in {carillon,carillon-chat}:"$version" {pause,coredns}:test; do
  buildah push --quiet "${image%:*}" "docker-archive:${image%:*}.tar:$image"
done
