#!/usr/bin/env bash
# test-console.sh PROGRAM: runs tests/console in headless Chromium against `PROGRAM dev`. CHROMIUM names a browser that is not on PATH.
set -euo pipefail

QUIRE=$(realpath "$1")
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# It brings no browser.
playwright='playwright-core@1.66.1'

if ! CHROMIUM=$(command -v "${CHROMIUM:-chromium}"); then
    echo "test-console: there is no chromium: run \`make setup-tests\`, or set CHROMIUM" >&2
    exit 1
fi
cache=${XDG_CACHE_HOME:-$HOME/.cache}/quire
# scripts/setup.sh installs Node.js there, unless PATH has one that is new enough.
export PATH="$cache/node/bin:$PATH"
folder=$cache/console-npm
if [ "$(cat "$folder/installed" 2>/dev/null)" != "$playwright" ]; then
    rm -rf "$folder"
    npm install --prefix "$folder" --loglevel error --no-audit --no-fund --ignore-scripts "$playwright" >/dev/null
    echo "$playwright" >"$folder/installed"
fi
# Node.js looks for packages beside the files that import them.
cp tests/console/*.mjs "$folder"
export QUIRE CHROMIUM S3_SERVER=$PWD/tests/s3/server.py
node --test-reporter=spec "$folder/console.test.mjs"
node --test-reporter=spec "$folder/outage.test.mjs"
exec node --test-reporter=spec "$folder/store-down.test.mjs"
