#!/usr/bin/env bash
# Checks the JavaScript of the console, of its tests, of tests/applications and of the serverless driver's tests and benchmark with eslint,
# and its JSDoc types with tsc. They are installed beside the user's other caches.
set -euo pipefail

cd "$(dirname "${BASH_SOURCE[0]}")/.."
pg_boss=$(grep -o 'pg-boss@[0-9.]*' tests/applications/pg_boss.py)
playwright=$(grep -o 'playwright-core@[0-9.]*' scripts/test-console.sh)
tools=(eslint@10.17.0 @eslint/js@10.0.1 globals@17.16.0 typescript@7.1.2 @types/node@26.6.13 @opentelemetry/api@1.10.0 "$pg_boss" "$playwright")

cache=${XDG_CACHE_HOME:-$HOME/.cache}/quire
# scripts/setup.sh installs Node.js there, unless PATH has one that is new enough.
export PATH="$cache/node/bin:$PATH"
folder=$cache/lint-npm
if [ "$(cat "$folder/installed" 2>/dev/null)" != "${tools[*]}" ]; then
    rm -rf "$folder"
    npm install --prefix "$folder" --loglevel error --no-audit --no-fund --ignore-scripts "${tools[@]}" >/dev/null
    echo "${tools[*]}" >"$folder/installed"
fi
# Both tools look for packages beside the files that they check.
rm -rf "$folder/programs" "$folder/console"
mkdir "$folder/programs" "$folder/console"
cp tests/applications/programs/*.mjs tests/console/*.mjs "$folder/programs"
cp tests/clients/orms/{serverless,drizzle,checks}.mjs benches/sql_http.mjs "$folder/programs"
cp crates/program/quire/src/console/files/*.js "$folder/console"
cd "$folder"
cat >eslint.config.mjs <<'END'
import js from '@eslint/js'
import globals from 'globals'

// In the console, users' text stays text: nothing parses HTML.
const parsers = ['innerHTML', 'outerHTML', 'insertAdjacentHTML', 'setHTMLUnsafe', 'createContextualFragment', 'srcdoc', 'write']
const rules = { 'no-restricted-properties': ['error', ...parsers.map((property) => ({ property }))] }
export default [js.configs.recommended, { files: ['console/*.js'], languageOptions: { globals: globals.browser }, rules }]
END
node_modules/.bin/eslint --max-warnings 0 programs console
# Node.js 26 lacks a part of ES2026: Math.sumPrecise.
tsc=(node_modules/.bin/tsc --noEmit --allowJs --checkJs --strict --skipLibCheck --target es2025)
"${tsc[@]}" --module nodenext --types node programs/*.mjs
"${tsc[@]}" --module esnext --lib es2025,dom console/*.js
