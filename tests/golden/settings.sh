#!/usr/bin/env bash
# Writes crates/compute/quire-settings/src/postgres_parameters.txt: the run-time parameters of a running PostgreSQL 15.
#
#     tests/golden/settings.sh postgres://SUPERUSER@HOST:PORT/DATABASE
set -euo pipefail

url=${1:?the URL of a PostgreSQL 15}
out="$(dirname "${BASH_SOURCE[0]}")/../../crates/compute/quire-settings/src/postgres_parameters.txt"
{
    echo "# The run-time parameters of PostgreSQL 15: name, context, type, default, unit, least and greatest value, values of an enum."
    echo "# Written by tests/golden/settings.sh."
    # Only Debian's build has extension_destdir.
    psql -X -q -At -v ON_ERROR_STOP=1 "$url" <<'SQL'
SELECT lower(name), context, vartype, boot_val, unit, min_val, max_val, array_to_string(enumvals, ',')
FROM pg_settings
WHERE name NOT LIKE '%.%' AND name <> 'extension_destdir'
ORDER BY lower(name) COLLATE "C"
SQL
} >"$out.new"
mv "$out.new" "$out"
