#!/usr/bin/env bash
# compile-unoptimized.sh RUSTC ARGUMENTS…: compile-ours.sh for `make QUICK=1`. Cargo keeps the outputs of each wrapper apart.
exec "$(dirname "${BASH_SOURCE[0]}")/compile-ours.sh" "$@" -C opt-level=0
