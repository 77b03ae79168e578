#!/usr/bin/env bash
# suite.sh PROGRAM NAME [FLAGS]: runs a suite of tests/ or a benchmark of benches/ against the program, with the Python packages that it
# needs. `--help` lists its flags; most can be variables of the environment, too, as SCALE=10 is --scale 10. With KEEP=1 the data stays.
# The NAME unittest runs the unit tests that the flags name.
set -euo pipefail

usage="usage: suite.sh PROGRAM NAME [FLAGS]"
program=(--quire "$(realpath -m "${1:?$usage}")")
name=${2:?$usage}
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# The folder whose requirements.txt applies.
if [ -f "tests/$name/requirements.txt" ]; then
    folder=tests/$name
elif [ "$name" = analysts ] || [ "$name" = lake.slice ]; then
    # They need DuckDB, which `make test` installs for the benchmarks anyway.
    folder=benches
elif [ -d "tests/${name%%.*}" ] || [ -f "tests/$name.py" ]; then
    folder=tests/harness
elif [ -d "benches/$name" ] || [ -f "benches/$name.py" ]; then
    folder=benches
elif [ "$name" = unittest ]; then
    folder=benches
    program=()
else
    echo "suite.sh: neither tests/ nor benches/ has $name" >&2
    exit 2
fi

venv=${XDG_CACHE_HOME:-$HOME/.cache}/quire/${folder#tests/}-venv
mkdir -p "$venv"
(
    # Suites that run side by side may need the same environment.
    flock 9
    if ! cmp -s "$folder/requirements.txt" "$venv/installed" || [ ! -x "$venv/bin/python" ]; then
        python3 -m venv "$venv"
        "$venv/bin/pip" install --quiet --disable-pip-version-check --requirement "$folder/requirements.txt"
        cp "$folder/requirements.txt" "$venv/installed"
    fi
) 9>"$venv/lock"
# The paths are absolute: a program that starts in another folder would import from the tests/ that it finds there.
exec env PYTHONPATH="$PWD/tests:$PWD/benches" PYTHONDONTWRITEBYTECODE=1 "$venv/bin/python" -m "$name" "${program[@]}" "${@:3}"
