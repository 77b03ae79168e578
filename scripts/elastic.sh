#!/usr/bin/env bash
# elastic.sh QUIRE PROGRAM [FLAGS]: runs a program of tests/, such as elastic or migrate, with the driver that it needs. `--help` lists its flags.
set -euo pipefail

quire=$(realpath "${1:?usage: elastic.sh QUIRE PROGRAM [FLAGS]}")
cd "$(dirname "${BASH_SOURCE[0]}")/.."

venv=${XDG_CACHE_HOME:-$HOME/.cache}/quire/contention-venv
[ -x "$venv/bin/python" ] || python3 -m venv "$venv"
"$venv/bin/pip" install --quiet --disable-pip-version-check "$(grep '^psycopg' benches/requirements.txt)"
exec env PYTHONPATH=tests:benches PYTHONDONTWRITEBYTECODE=1 "$venv/bin/python" -m "${2:?which program?}" --quire "$quire" "${@:3}"
