#!/usr/bin/env bash
# Checks the workflows in .github with actionlint, and their shell commands with ShellCheck. Both come from conda-forge, and are installed beside
# the user's other caches. Without micromamba the check is skipped, but never in CI.
set -euo pipefail

cd "$(dirname "${BASH_SOURCE[0]}")/.."
actionlint_version=1.7.12
shellcheck_version=0.11.0

conda=${XDG_CACHE_HOME:-$HOME/.cache}/quire/clients/conda-actionlint-$actionlint_version-shellcheck-$shellcheck_version
if [ ! -x "$conda/bin/actionlint" ] || [ ! -x "$conda/bin/shellcheck" ]; then
    if ! command -v micromamba >/dev/null; then
        if [ "${CI:-}" = true ]; then
            echo "workflows: actionlint comes from conda-forge: install micromamba" >&2
            exit 1
        fi
        echo "workflows: skipped, micromamba is not installed"
        exit 0
    fi
    rm -rf "$conda"
    micromamba create --quiet --yes --prefix "$conda" --override-channels --channel conda-forge \
        "actionlint==$actionlint_version" "shellcheck==$shellcheck_version"
fi
"$conda/bin/actionlint" -shellcheck "$conda/bin/shellcheck" .github/workflows/*.yml
