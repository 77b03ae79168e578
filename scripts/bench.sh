#!/usr/bin/env bash
# bench.sh QUIRE MEASUREMENT [FLAGS]: runs a program of benches/ with the libraries that it needs. `--help` lists its flags; each can be a variable
# of the environment, too, as SCALE=10 is --scale 10. With KEEP=1 the data stays.
#
# Run it on an otherwise idle machine.
set -euo pipefail

quire=$(realpath "${1:?usage: bench.sh QUIRE MEASUREMENT [FLAGS]}")
cd "$(dirname "${BASH_SOURCE[0]}")/.."

venv=${XDG_CACHE_HOME:-$HOME/.cache}/quire/bench-venv
[ -x "$venv/bin/python" ] || python3 -m venv "$venv"
"$venv/bin/pip" install --quiet --disable-pip-version-check -r benches/requirements.txt
exec env PYTHONPATH=benches:tests PYTHONDONTWRITEBYTECODE=1 "$venv/bin/python" -m "${2:?which measurement?}" --quire "$quire" "${@:3}"
