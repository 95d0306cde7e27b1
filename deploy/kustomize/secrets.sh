#!/bin/sh
# Creates the files of the Secrets with random content. Existing files are kept.
set -eu
cd "$(dirname "$0")/base"
mkdir -p secrets
umask 077
for name in password app-password cluster-secret admin-token; do
  if [ ! -s "secrets/$name" ]; then
    openssl rand -hex 32 | tr -d '\n' > "secrets/$name"
    echo "created $PWD/secrets/$name"
  fi
done
if [ ! -s secrets/link.crt ]; then
  # Sidecars compare the certificate itself, so its name and its dates do not count.
  openssl req -x509 -newkey rsa:2048 -nodes -days 36500 -subj /CN=carillon -addext subjectAltName=DNS:carillon \
    -keyout secrets/link.key -out secrets/link.crt 2> /dev/null
  echo "created $PWD/secrets/link.crt and link.key"
fi
