#!/usr/bin/env bash
# Builds the manual as a site in reports/book. mdBook is installed beside the user's other caches: from conda-forge, or else by cargo, which
# takes some minutes.
set -euo pipefail

cd "$(dirname "${BASH_SOURCE[0]}")/.."
version=0.5.2

installed=${XDG_CACHE_HOME:-$HOME/.cache}/quire/clients/mdbook-$version
if [ ! -x "$installed/bin/mdbook" ]; then
    rm -rf "$installed"
    if command -v micromamba >/dev/null; then
        micromamba create --quiet --yes --prefix "$installed" --override-channels --channel conda-forge "mdbook==$version"
    else
        env -u CARGO_TARGET_DIR -u RUSTC_WRAPPER -u RUSTC_WORKSPACE_WRAPPER cargo install --locked --debug --root "$installed" "mdbook@$version"
    fi
fi
python3 scripts/book.py "$installed/bin/mdbook" reports/book
