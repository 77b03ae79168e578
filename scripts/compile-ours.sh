#!/usr/bin/env bash
# compile-ours.sh RUSTC ARGUMENTS…: how cargo compiles a target of this workspace when make calls it (RUSTC_WORKSPACE_WRAPPER).
#
# What ships is rustc's. All the rest is compiled by clippy, which is rustc with more lints. A crate's tests hold all its code, so each line is
# linted, and the libraries need not be checked once for `cargo clippy` and then compiled. `make warnings` fails if something was said.
set -euo pipefail

# One unit for each module. Given fewer, the compiler merges modules by size, anew after each change, and compiles half of them again.
[[ " $* " != *" -C incremental="* ]] || set -- "$@" -C codegen-units=4096

case " $* " in
# Its parser's limit of depth is tested on a thread's usual stack, which holds only optimized frames.
*" --crate-name quire_plpgsql "*" --test "*) exec clippy-driver "$@" ;;
# To optimize tests takes far longer than they run. The simulation and the programs of tests/ link or start optimized code.
*" crates/"*" --test "* | *" tests/"*" --test "*) exec clippy-driver "$@" -C opt-level=0 ;;
*" tests/"* | *" crates/"*"/examples/"* | *" --crate-name build_script_build "*) exec clippy-driver "$@" ;;
# A linker from cargo's configuration stays: cc cannot link for another platform.
*" -C linker="* | *" -Clinker="*) exec "$@" ;;
*" crates/program/quire/src/main.rs "*) exec "$@" -C "linker=$(dirname "${BASH_SOURCE[0]}")/link-hot-first.sh" ;;
*) exec "$@" ;;
esac
