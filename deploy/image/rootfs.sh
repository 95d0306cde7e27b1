#!/bin/sh
# Creates the image's file system: the binary without debug information and what it and the entry point need.
#
#   rootfs.sh BINARY FOLDER
set -eu
binary=$1
root=$2
mkdir -p "$root/usr/local/bin" "$root/usr/share/doc" "$root/etc"
strip --strip-debug -o "$root/usr/local/bin/carillon" "$binary"
install -m 755 "$(dirname "$0")/entrypoint.sh" "$root/usr/local/bin/docker-entrypoint.sh"
for name in redis-server redis-cli valkey-server valkey-cli; do
  ln -s docker-entrypoint.sh "$root/usr/local/bin/$name"
done
# For the entry point, the chart's hooks, and health checks such as "redis-cli -a $(cat FILE) ping | grep PONG".
for program in /bin/sh /bin/cat /bin/grep /bin/sleep /usr/bin/stat; do
  install -D "$program" "$root/bin/${program##*/}"
done
# The public authorities, for rediss:// in the sidecar and the bridge. A machine's own ones stay out.
mkdir -p "$root/etc/ssl/certs"
awk 1 /usr/share/ca-certificates/mozilla/*.crt > "$root/etc/ssl/certs/ca-certificates.crt"
# Lines of ldd are "libc.so.6 => /lib/x86_64-linux-gnu/libc.so.6 (0x...)" and "/lib64/ld-linux-x86-64.so.2 (0x...)".
for program in "$binary" "$root"/bin/*; do ldd "$program"; done | grep -o '/[^ ]*' | sort -u | while read -r library; do
  mkdir -p "$root$(dirname "$library")"
  cp -L "$library" "$root$library"
done
# The licences of these files, where Debian has them.
for licence in doc/libc6/copyright doc/libgcc-s1/copyright doc/dash/copyright doc/coreutils/copyright doc/grep/copyright \
  doc/libpcre2-8-0/copyright doc/libselinux1/copyright doc/ca-certificates/copyright \
  common-licenses/LGPL-2.1 common-licenses/GPL-2 common-licenses/GPL-3 common-licenses/MPL-2.0; do
  [ ! -f "/usr/share/$licence" ] || install -D -m 644 "/usr/share/$licence" "$root/usr/share/$licence"
done
echo 'carillon:x:65532:65532:carillon:/var/lib/carillon:/sbin/nologin' > "$root/etc/passwd"
echo 'carillon:x:65532:' > "$root/etc/group"
# COPY makes root the owner, and some platforms choose the user: let every user write data. A new volume inherits the mode.
for folder in tmp var/lib/carillon data bitnami bitnami/redis/data bitnami/valkey/data; do
  install -d -m 1777 "$root/$folder"
done
