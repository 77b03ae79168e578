#!/usr/bin/env bash
# files.sh QUIRE [FLAGS]: runs tests/files with the readers and writers that it needs. `--help` lists its flags.
set -euo pipefail

quire=$(realpath "${1:?usage: files.sh QUIRE [FLAGS]}")
cd "$(dirname "${BASH_SOURCE[0]}")/.."

venv=${XDG_CACHE_HOME:-$HOME/.cache}/quire/files-venv
[ -x "$venv/bin/python" ] || python3 -m venv "$venv"
"$venv/bin/pip" install --quiet --disable-pip-version-check --requirement tests/files/requirements.txt
exec env PYTHONPATH=tests:benches PYTHONDONTWRITEBYTECODE=1 "$venv/bin/python" -m files --quire "$quire" "${@:2}"
