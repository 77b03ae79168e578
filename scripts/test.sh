#!/usr/bin/env bash
# test.sh CARGO-FLAGS…: runs every test, by cargo-nextest where there is one. Otherwise two test programs run side by
# side. The last line is the runner's summary.
set -euo pipefail

if command -v cargo-nextest >/dev/null; then
    exec cargo nextest run "$@" --no-fail-fast
fi

# Runs a test program in its package's directory, as cargo does, and prints its output in one piece.
run_program() {
    local output status=0
    output=$(cd "$1" && CARGO_MANIFEST_DIR=$1 "$2" 2>&1) || status=1
    flock "$LOG" tee -a "$LOG" <<<"== $(basename "$2")"$'\n'"$output"
    return "$status"
}

LOG=$(mktemp)
trap 'rm -f "$LOG"' EXIT
export LOG
export -f run_program
status=0
# The programs of tests/ take longest, so they start first.
cargo test "$@" --all-targets --no-run --message-format json-render-diagnostics | python3 -c '
import json, os, sys

built = [json.loads(line) for line in sys.stdin]
programs = [(os.path.dirname(one["manifest_path"]), one["executable"]) for one in built if one.get("executable") and one["profile"]["test"]]
for directory, program in sorted(programs, reverse=True):
    print(directory, program, sep="\0", end="\0")' | xargs -0 -r -n 2 -P 2 bash -c 'run_program "$@"' _ || status=$?

# Each program sums up its own tests: the last line adds them up, in the same words.
awk -v status="$status" '
    /^test result: / {
        programs++
        for (i = 1; i < NF; i++) {
            if ($(i + 1) == "passed;") passed += $i
            if ($(i + 1) == "failed;") failed += $i
            if ($(i + 1) == "ignored;") ignored += $i
            if ($(i + 1) == "measured;") measured += $i
            if ($(i + 1) == "filtered") filtered += $i
        }
    }
    END {
        printf "test result: %s. %d passed; %d failed; %d ignored; %d measured; %d filtered out; in %d test programs\n",
            (status == 0 ? "ok" : "FAILED"), passed, failed, ignored, measured, filtered, programs
    }' "$LOG"
exit "$status"
