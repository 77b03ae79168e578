#!/usr/bin/env bash
# record-time.sh COMPILER ARGUMENTS…: runs a compiler and records its processor seconds for `make build-times`.
#
# The Makefile sets this script as cargo's RUSTC_WRAPPER. A record is a file in $CARGO_TARGET_DIR/build-times that is named after the hash
# in the names of the compiler's outputs.
set -uo pipefail

case " $* " in
*" crates/quire/src/main.rs "*" --crate-type bin "*) record=program ;;
*" extra-filename=-"*) [[ "$*" =~ extra-filename=-([0-9a-f]+) ]] && record=${BASH_REMATCH[1]} ;;
*"/librocksdb-sys-"*" -c "*) record=rocksdb ;;
*) exec "$@" ;;
esac

folder=${CARGO_TARGET_DIR:-target}/build-times
mkdir -p "$folder"
LC_NUMERIC=C TIMEFORMAT="${CARGO_PKG_NAME:-RocksDB} %U %S"
{ time "$@" 2>&3; } 3>&2 2>"$folder/$record"
