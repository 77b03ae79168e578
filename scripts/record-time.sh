#!/usr/bin/env bash
# record-time.sh COMPILER ARGUMENTS…: runs a compiler and records its processor seconds for `make build-times`.
#
# The Makefile sets this script as cargo's RUSTC_WRAPPER. A record is a file in $CARGO_TARGET_DIR/build-times that is named after the hash
# in the name of the compiler's output folder.
set -uo pipefail

case " $* " in
*" crates/program/quire/src/main.rs "*" --crate-type bin "*) record=program ;;
*" --out-dir "*"/build/"*"/out "*)
    # The probes of build scripts compile into their own folders, and have no metadata.
    [[ " $* " == *" -C metadata="* ]] || exec "$@"
    arguments="$* "
    folder=${arguments#* --out-dir }
    record=$(basename "${folder%%/out *}")
    ;;
*"/librocksdb-sys-"*" -c "*) record=rocksdb ;;
*) exec "$@" ;;
esac

# rustc runs faster on huge pages, for which its jemalloc must ask where the kernel gives them only on request.
# The Makefile does not export the variable, because it would also reach the servers that benchmarks compare.
if grep -qsF '[madvise]' /sys/kernel/mm/transparent_hugepage/enabled; then
    export MALLOC_CONF=${MALLOC_CONF-thp:always,metadata_thp:always}
fi

folder=${CARGO_TARGET_DIR:-target}/build-times
mkdir -p "$folder"
LC_NUMERIC=C TIMEFORMAT="${CARGO_PKG_NAME:-RocksDB} %U %S"
{ time "$@" 2>&3; } 3>&2 2>"$folder/$record"
