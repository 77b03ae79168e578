#!/usr/bin/env bash
# link-hot-first.sh ARGUMENTS…: links the program as cc does, with the functions of hot-functions.txt next to each other.
# Why: docs/internals/build.md
#
# The linker takes whole symbols, whose hashes differ from build to build. So a first link tells the symbols, and a second one orders them.
set -euo pipefail

cc "$@"
# Only lld orders by symbols.
[[ " $* " == *" -fuse-ld=lld "* ]] || exit 0

previous=
for argument; do
    [ "$previous" != -o ] || program=$argument
    previous=$argument
done
order=$program.order
trap 'rm -f "$order"' EXIT

symbols() { nm --no-sort --defined-only "$@" "$program"; }
paste <(symbols --format=posix --radix=d) <(symbols --format=just-symbols --demangle) | awk -F '\t' '
    NR == FNR { rank[$0] = NR; next }
    { split($1, symbol, " "); instance = $2 "\t" (symbol[4] + 0) }
    instance in rank { print rank[instance], symbol[1] }
    $2 in rank { print rank[$2], symbol[1] }
' "$(dirname "${BASH_SOURCE[0]}")/hot-functions.txt" - | sort -n | cut -d ' ' -f 2 >"$order"
cc "$@" -Xlinker "--symbol-ordering-file=$order" -Xlinker --no-warn-symbol-ordering
