#!/usr/bin/env bash
# Checks the JavaScript of tests/applications with eslint, and its JSDoc types with tsc. They are installed beside the user's other caches.
set -euo pipefail

cd "$(dirname "${BASH_SOURCE[0]}")/.."
pg_boss=$(grep -o 'pg-boss@[0-9.]*' tests/applications/pg_boss.py)
tools=(eslint@9.39.1 @eslint/js@9.39.1 typescript@5.9.3 @types/node@22.19.1 @opentelemetry/api@1.9.0 "$pg_boss")

folder=${XDG_CACHE_HOME:-$HOME/.cache}/quire/lint-npm
if [ "$(cat "$folder/installed" 2>/dev/null)" != "${tools[*]}" ]; then
    rm -rf "$folder"
    npm install --prefix "$folder" --loglevel error --no-audit --no-fund --ignore-scripts "${tools[@]}" >/dev/null
    echo "${tools[*]}" >"$folder/installed"
fi
# Both tools look for packages beside the files that they check.
rm -rf "$folder/programs"
mkdir "$folder/programs"
cp tests/applications/programs/*.mjs "$folder/programs"
cd "$folder"
echo "export default [(await import('@eslint/js')).default.configs.recommended]" >eslint.config.mjs
node_modules/.bin/eslint --max-warnings 0 programs
node_modules/.bin/tsc --noEmit --allowJs --checkJs --strict --skipLibCheck --module nodenext --target es2022 programs/*.mjs
