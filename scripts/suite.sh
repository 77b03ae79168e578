#!/usr/bin/env bash
# suite.sh QUIRE NAME [FLAGS]: runs tests/NAME with the Python packages of its requirements.txt. `--help` lists its flags.
set -euo pipefail

quire=$(realpath "${1:?usage: suite.sh QUIRE NAME [FLAGS]}")
name=${2:?usage: suite.sh QUIRE NAME [FLAGS]}
cd "$(dirname "${BASH_SOURCE[0]}")/.."

venv=${XDG_CACHE_HOME:-$HOME/.cache}/quire/$name-venv
[ -x "$venv/bin/python" ] || python3 -m venv "$venv"
"$venv/bin/pip" install --quiet --disable-pip-version-check --requirement "tests/$name/requirements.txt"
exec env PYTHONPATH=tests:benches PYTHONDONTWRITEBYTECODE=1 "$venv/bin/python" -m "$name" --quire "$quire" "${@:3}"
