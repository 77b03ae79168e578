#!/usr/bin/env bash
# Prints the calls.sql of a released version: a call of each function of pg_proc that the version can plan, with NULLs as arguments.
#
#     tests/golden/calls.sh postgres://quire@127.0.0.1:5433/quire >tests/golden/released/COMMIT/calls.sql
set -euo pipefail

url=${1:?the URL of a new database of the released version}
# psql's \gdesc plans a statement and does not run it. Most calls fail, which is the question here, so their errors are dropped.
psql -X -q -At -v ON_ERROR_STOP=1 "$url" <<'SQL' | sed 's/.*/& \\gdesc\n\\if :ERROR\n\\else\n\\qecho &;\n\\endif/' | psql -X -q -At "$url" 2>/dev/null | grep '^SELECT ' | LC_ALL=C sort -u
WITH typed AS (
    -- A polymorphic argument gets integers.
    SELECT oid, n, CASE WHEN name ~ '^any.*multirange' THEN 'int4multirange' WHEN name ~ '^any.*range' THEN 'int4range'
        WHEN name IN ('anyarray', 'anycompatiblearray') THEN 'integer[]' WHEN name ~ '^"?any' THEN 'integer' ELSE name END AS name
    FROM (SELECT p.oid, n, format_type(t::oid, NULL) AS name FROM pg_proc p, unnest(proargtypes) WITH ORDINALITY a(t, n)) arguments
)
SELECT 'SELECT ' || quote_ident(proname) || '(' || coalesce(string_agg('NULL::' || name, ', ' ORDER BY n), '') || ')'
    || CASE prokind WHEN 'w' THEN ' OVER ()' ELSE '' END
FROM pg_proc p LEFT JOIN typed ON typed.oid = p.oid GROUP BY p.oid, proname, prokind
SQL
