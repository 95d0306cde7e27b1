#!/bin/sh
# Creates the image's file system: the binary without debug information and the libraries that it needs.
#
#   rootfs.sh BINARY FOLDER
set -eu
binary=$1
root=$2
mkdir -p "$root/usr/local/bin" "$root/usr/share/doc" "$root/etc" "$root/var/lib/carillon"
strip --strip-debug -o "$root/usr/local/bin/carillon" "$binary"
# Lines of ldd are "libc.so.6 => /lib/x86_64-linux-gnu/libc.so.6 (0x...)" and "/lib64/ld-linux-x86-64.so.2 (0x...)".
ldd "$binary" | grep -o '/[^ ]*' | while read -r library; do
  mkdir -p "$root$(dirname "$library")"
  cp -L "$library" "$root$library"
done
# The licences of these libraries, where Debian has them.
for licence in doc/libc6/copyright doc/libgcc-s1/copyright common-licenses/LGPL-2.1 common-licenses/GPL-3; do
  [ ! -f "/usr/share/$licence" ] || install -D -m 644 "/usr/share/$licence" "$root/usr/share/$licence"
done
echo 'carillon:x:65532:65532:carillon:/var/lib/carillon:/sbin/nologin' > "$root/etc/passwd"
echo 'carillon:x:65532:' > "$root/etc/group"
# COPY makes root the owner, and some platforms choose the user: let every user write data.
chmod 1777 "$root/var/lib/carillon"
