#!/bin/sh
# Creates the files of the Secret with random strings. Existing files are kept.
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
