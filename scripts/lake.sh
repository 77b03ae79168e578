#!/usr/bin/env bash
# lake.sh QUIRE [FLAGS]: runs tests/lake with the engines that it needs. `--help` lists its flags.
set -euo pipefail

quire=$(realpath "${1:?usage: lake.sh QUIRE [FLAGS]}")
cd "$(dirname "${BASH_SOURCE[0]}")/.."

venv=${XDG_CACHE_HOME:-$HOME/.cache}/quire/lake-venv
[ -x "$venv/bin/python" ] || python3 -m venv "$venv"
"$venv/bin/pip" install --quiet --disable-pip-version-check --requirement tests/lake/requirements.txt
exec env PYTHONPATH=tests:benches PYTHONDONTWRITEBYTECODE=1 "$venv/bin/python" -m lake --quire "$quire" "${@:2}"
