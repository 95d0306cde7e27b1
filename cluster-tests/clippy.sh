#!/bin/sh
# The compiler of cargo.sh.
exec clippy-driver "$@" --deny warnings
