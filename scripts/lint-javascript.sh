#!/usr/bin/env bash
# Checks the JavaScript of the console, of its tests and of tests/applications with eslint, and its JSDoc types with tsc. They are
# installed beside the user's other caches.
set -euo pipefail

cd "$(dirname "${BASH_SOURCE[0]}")/.."
pg_boss=$(grep -o 'pg-boss@[0-9.]*' tests/applications/pg_boss.py)
playwright=$(grep -o 'playwright-core@[0-9.]*' scripts/test-console.sh)
tools=(eslint@9.39.1 @eslint/js@9.39.1 globals@16.5.0 typescript@5.9.3 @types/node@22.19.1 @opentelemetry/api@1.9.0 "$pg_boss" "$playwright")

folder=${XDG_CACHE_HOME:-$HOME/.cache}/quire/lint-npm
if [ "$(cat "$folder/installed" 2>/dev/null)" != "${tools[*]}" ]; then
    rm -rf "$folder"
    npm install --prefix "$folder" --loglevel error --no-audit --no-fund --ignore-scripts "${tools[@]}" >/dev/null
    echo "${tools[*]}" >"$folder/installed"
fi
# Both tools look for packages beside the files that they check.
rm -rf "$folder/programs" "$folder/console"
mkdir "$folder/programs" "$folder/console"
cp tests/applications/programs/*.mjs tests/console/*.mjs "$folder/programs"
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
tsc=(node_modules/.bin/tsc --noEmit --allowJs --checkJs --strict --skipLibCheck --target es2022)
"${tsc[@]}" --module nodenext programs/*.mjs
"${tsc[@]}" --module es2022 --lib es2022,dom,dom.iterable --typeRoots console console/*.js
