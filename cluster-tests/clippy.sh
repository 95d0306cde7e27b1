#!/bin/sh
# The compiler of cargo.sh.

# Cargo.toml optimises some libraries. Cargo would also optimise their own tests, which costs more time than it saves.
case " $* " in
  *' --test '*) set -- "$@" -C opt-level=0 ;;
esac
exec clippy-driver "$@" --deny warnings
